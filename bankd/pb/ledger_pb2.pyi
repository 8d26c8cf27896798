from bankd.pb import bank_pb2 as _bank_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SubmitTransfersRequest(_message.Message):
    __slots__ = ("client_tx_ids", "sources", "targets", "amounts", "memos", "references", "reverses")
    CLIENT_TX_IDS_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    AMOUNTS_FIELD_NUMBER: _ClassVar[int]
    MEMOS_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    REVERSES_FIELD_NUMBER: _ClassVar[int]
    client_tx_ids: _containers.RepeatedScalarFieldContainer[str]
    sources: _containers.RepeatedScalarFieldContainer[str]
    targets: _containers.RepeatedScalarFieldContainer[str]
    amounts: _containers.RepeatedScalarFieldContainer[int]
    memos: _containers.RepeatedScalarFieldContainer[str]
    references: _containers.RepeatedScalarFieldContainer[str]
    reverses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, client_tx_ids: _Optional[_Iterable[str]] = ..., sources: _Optional[_Iterable[str]] = ..., targets: _Optional[_Iterable[str]] = ..., amounts: _Optional[_Iterable[int]] = ..., memos: _Optional[_Iterable[str]] = ..., references: _Optional[_Iterable[str]] = ..., reverses: _Optional[_Iterable[str]] = ...) -> None: ...

class SubmitTransfersResponse(_message.Message):
    __slots__ = ("index", "time_ns", "outcomes", "details")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    index: int
    time_ns: int
    outcomes: bytes
    details: _containers.RepeatedCompositeFieldContainer[TransferDetail]
    def __init__(self, index: _Optional[int] = ..., time_ns: _Optional[int] = ..., outcomes: _Optional[bytes] = ..., details: _Optional[_Iterable[_Union[TransferDetail, _Mapping]]] = ...) -> None: ...

class TransferDetail(_message.Message):
    __slots__ = ("row", "index", "time_ns", "available", "differs", "missing", "repeated")
    ROW_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    DIFFERS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    row: int
    index: int
    time_ns: int
    available: int
    differs: _containers.RepeatedScalarFieldContainer[str]
    missing: _containers.RepeatedScalarFieldContainer[str]
    repeated: bool
    def __init__(self, row: _Optional[int] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ..., available: _Optional[int] = ..., differs: _Optional[_Iterable[str]] = ..., missing: _Optional[_Iterable[str]] = ..., repeated: bool = ...) -> None: ...

class GetAccountRequest(_message.Message):
    __slots__ = ("account", "read")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    read: _bank_pb2.ReadOptions
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class Account(_message.Message):
    __slots__ = ("account", "balance", "initial_balance", "created_index", "created_ns")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    INITIAL_BALANCE_FIELD_NUMBER: _ClassVar[int]
    CREATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    CREATED_NS_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., balance: _Optional[int] = ..., initial_balance: _Optional[int] = ..., created_index: _Optional[int] = ..., created_ns: _Optional[int] = ...) -> None: ...

class GetAccountResponse(_message.Message):
    __slots__ = ("account", "index", "age_ms")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    account: Account
    index: int
    age_ms: int
    def __init__(self, account: _Optional[_Union[Account, _Mapping]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class ListAccountsRequest(_message.Message):
    __slots__ = ("after", "limit", "system", "read", "at_index")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    after: str
    limit: int
    system: bool
    read: _bank_pb2.ReadOptions
    at_index: int
    def __init__(self, after: _Optional[str] = ..., limit: _Optional[int] = ..., system: bool = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., at_index: _Optional[int] = ...) -> None: ...

class ListAccountsResponse(_message.Message):
    __slots__ = ("accounts", "more", "index", "age_ms", "next_after")
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    accounts: _containers.RepeatedCompositeFieldContainer[Account]
    more: bool
    index: int
    age_ms: int
    next_after: str
    def __init__(self, accounts: _Optional[_Iterable[_Union[Account, _Mapping]]] = ..., more: bool = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., next_after: _Optional[str] = ...) -> None: ...

class ListTransfersRequest(_message.Message):
    __slots__ = ("account", "since_ns", "until_ns", "until_index", "statuses", "text", "newest_first", "limit", "page_token", "read", "with_suffix", "page_token_suffix")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SINCE_NS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_NS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATUSES_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    NEWEST_FIRST_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WITH_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    since_ns: int
    until_ns: int
    until_index: int
    statuses: _containers.RepeatedScalarFieldContainer[_bank_pb2.TransferStatus]
    text: str
    newest_first: bool
    limit: int
    page_token: str
    read: _bank_pb2.ReadOptions
    with_suffix: bool
    page_token_suffix: str
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., since_ns: _Optional[int] = ..., until_ns: _Optional[int] = ..., until_index: _Optional[int] = ..., statuses: _Optional[_Iterable[_Union[_bank_pb2.TransferStatus, str]]] = ..., text: _Optional[str] = ..., newest_first: bool = ..., limit: _Optional[int] = ..., page_token: _Optional[str] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., with_suffix: bool = ..., page_token_suffix: _Optional[str] = ...) -> None: ...

class ListTransfersResponse(_message.Message):
    __slots__ = ("transfers", "next_page_token", "index", "age_ms", "balance")
    TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    transfers: _containers.RepeatedCompositeFieldContainer[Transfer]
    next_page_token: str
    index: int
    age_ms: int
    balance: int
    def __init__(self, transfers: _Optional[_Iterable[_Union[Transfer, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., balance: _Optional[int] = ...) -> None: ...

class Transfer(_message.Message):
    __slots__ = ("client_tx_id", "source", "target", "amount", "status", "index", "time_ns", "available", "memo", "reference", "reverses", "balance", "missing")
    CLIENT_TX_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MEMO_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    REVERSES_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    client_tx_id: str
    source: str
    target: str
    amount: int
    status: _bank_pb2.TransferStatus
    index: int
    time_ns: int
    available: int
    memo: str
    reference: str
    reverses: str
    balance: int
    missing: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, client_tx_id: _Optional[str] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., status: _Optional[_Union[_bank_pb2.TransferStatus, str]] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ..., available: _Optional[int] = ..., memo: _Optional[str] = ..., reference: _Optional[str] = ..., reverses: _Optional[str] = ..., balance: _Optional[int] = ..., missing: _Optional[_Iterable[str]] = ...) -> None: ...

class ListChangesRequest(_message.Message):
    __slots__ = ("account", "after", "limit", "read", "wait_ms", "with_suffix", "after_suffix")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WITH_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    after: str
    limit: int
    read: _bank_pb2.ReadOptions
    wait_ms: int
    with_suffix: bool
    after_suffix: str
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., wait_ms: _Optional[int] = ..., with_suffix: bool = ..., after_suffix: _Optional[str] = ...) -> None: ...

class ListChangesResponse(_message.Message):
    __slots__ = ("changes", "position", "more", "index", "age_ms")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[Change]
    position: str
    more: bool
    index: int
    age_ms: int
    def __init__(self, changes: _Optional[_Iterable[_Union[Change, _Mapping]]] = ..., position: _Optional[str] = ..., more: bool = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class Change(_message.Message):
    __slots__ = ("position", "opened", "transfer")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    OPENED_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    position: str
    opened: Account
    transfer: Transfer
    def __init__(self, position: _Optional[str] = ..., opened: _Optional[_Union[Account, _Mapping]] = ..., transfer: _Optional[_Union[Transfer, _Mapping]] = ...) -> None: ...
