from bankd.pb import bank_pb2 as _bank_pb2
from bankd.pb import ledger_pb2 as _ledger_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CommandBatch(_message.Message):
    __slots__ = ("version", "time_ns", "commands")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    version: int
    time_ns: int
    commands: _containers.RepeatedCompositeFieldContainer[Command]
    def __init__(self, version: _Optional[int] = ..., time_ns: _Optional[int] = ..., commands: _Optional[_Iterable[_Union[Command, _Mapping]]] = ...) -> None: ...

class Command(_message.Message):
    __slots__ = ("create_account", "transfer", "submit_transfers", "submit_transactions", "origin")
    CREATE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    create_account: _bank_pb2.CreateAccountRequest
    transfer: _bank_pb2.TransferRequest
    submit_transfers: _ledger_pb2.SubmitTransfersRequest
    submit_transactions: _ledger_pb2.SubmitTransactionsRequest
    origin: Origin
    def __init__(self, create_account: _Optional[_Union[_bank_pb2.CreateAccountRequest, _Mapping]] = ..., transfer: _Optional[_Union[_bank_pb2.TransferRequest, _Mapping]] = ..., submit_transfers: _Optional[_Union[_ledger_pb2.SubmitTransfersRequest, _Mapping]] = ..., submit_transactions: _Optional[_Union[_ledger_pb2.SubmitTransactionsRequest, _Mapping]] = ..., origin: _Optional[_Union[Origin, _Mapping]] = ...) -> None: ...

class Origin(_message.Message):
    __slots__ = ("caller", "unforced")
    CALLER_FIELD_NUMBER: _ClassVar[int]
    UNFORCED_FIELD_NUMBER: _ClassVar[int]
    caller: str
    unforced: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, caller: _Optional[str] = ..., unforced: _Optional[_Iterable[str]] = ...) -> None: ...

class SealedBatch(_message.Message):
    __slots__ = ("version", "time_ns", "commands")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    version: int
    time_ns: int
    commands: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, version: _Optional[int] = ..., time_ns: _Optional[int] = ..., commands: _Optional[_Iterable[bytes]] = ...) -> None: ...

class SealedRequest(_message.Message):
    __slots__ = ("transactions",)
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, transactions: _Optional[_Iterable[bytes]] = ...) -> None: ...

class SealedResponse(_message.Message):
    __slots__ = ("outcomes", "currencies")
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    CURRENCIES_FIELD_NUMBER: _ClassVar[int]
    outcomes: _containers.RepeatedScalarFieldContainer[bytes]
    currencies: _containers.RepeatedCompositeFieldContainer[_ledger_pb2.Currency]
    def __init__(self, outcomes: _Optional[_Iterable[bytes]] = ..., currencies: _Optional[_Iterable[_Union[_ledger_pb2.Currency, _Mapping]]] = ...) -> None: ...

class SealedLegs(_message.Message):
    __slots__ = ("transactions",)
    class Transactions(_message.Message):
        __slots__ = ("legs",)
        LEGS_FIELD_NUMBER: _ClassVar[int]
        legs: _containers.RepeatedScalarFieldContainer[bytes]
        def __init__(self, legs: _Optional[_Iterable[bytes]] = ...) -> None: ...
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: SealedLegs.Transactions
    def __init__(self, transactions: _Optional[_Union[SealedLegs.Transactions, _Mapping]] = ...) -> None: ...

class MergedRequest(_message.Message):
    __slots__ = ("transactions",)
    class Transactions(_message.Message):
        __slots__ = ("tx_ids", "legs", "memo", "reference", "value_date", "labels")
        TX_IDS_FIELD_NUMBER: _ClassVar[int]
        LEGS_FIELD_NUMBER: _ClassVar[int]
        MEMO_FIELD_NUMBER: _ClassVar[int]
        REFERENCE_FIELD_NUMBER: _ClassVar[int]
        VALUE_DATE_FIELD_NUMBER: _ClassVar[int]
        LABELS_FIELD_NUMBER: _ClassVar[int]
        tx_ids: _containers.RepeatedScalarFieldContainer[str]
        legs: MergedRequest.Kinds
        memo: _containers.RepeatedScalarFieldContainer[str]
        reference: _containers.RepeatedScalarFieldContainer[str]
        value_date: _containers.RepeatedScalarFieldContainer[str]
        labels: MergedRequest.Labels
        def __init__(self, tx_ids: _Optional[_Iterable[str]] = ..., legs: _Optional[_Union[MergedRequest.Kinds, _Mapping]] = ..., memo: _Optional[_Iterable[str]] = ..., reference: _Optional[_Iterable[str]] = ..., value_date: _Optional[_Iterable[str]] = ..., labels: _Optional[_Union[MergedRequest.Labels, _Mapping]] = ...) -> None: ...
    class Labels(_message.Message):
        __slots__ = ("keys", "values")
        KEYS_FIELD_NUMBER: _ClassVar[int]
        VALUES_FIELD_NUMBER: _ClassVar[int]
        keys: _containers.RepeatedScalarFieldContainer[str]
        values: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, keys: _Optional[_Iterable[str]] = ..., values: _Optional[_Iterable[str]] = ...) -> None: ...
    class Kinds(_message.Message):
        __slots__ = ("transfer", "hold", "capture", "release", "extend")
        TRANSFER_FIELD_NUMBER: _ClassVar[int]
        HOLD_FIELD_NUMBER: _ClassVar[int]
        CAPTURE_FIELD_NUMBER: _ClassVar[int]
        RELEASE_FIELD_NUMBER: _ClassVar[int]
        EXTEND_FIELD_NUMBER: _ClassVar[int]
        transfer: MergedRequest.Legs
        hold: MergedRequest.Legs
        capture: MergedRequest.Legs
        release: MergedRequest.Legs
        extend: MergedRequest.Legs
        def __init__(self, transfer: _Optional[_Union[MergedRequest.Legs, _Mapping]] = ..., hold: _Optional[_Union[MergedRequest.Legs, _Mapping]] = ..., capture: _Optional[_Union[MergedRequest.Legs, _Mapping]] = ..., release: _Optional[_Union[MergedRequest.Legs, _Mapping]] = ..., extend: _Optional[_Union[MergedRequest.Legs, _Mapping]] = ...) -> None: ...
    class Legs(_message.Message):
        __slots__ = ("sources", "targets", "amounts", "holds")
        SOURCES_FIELD_NUMBER: _ClassVar[int]
        TARGETS_FIELD_NUMBER: _ClassVar[int]
        AMOUNTS_FIELD_NUMBER: _ClassVar[int]
        HOLDS_FIELD_NUMBER: _ClassVar[int]
        sources: _containers.RepeatedScalarFieldContainer[str]
        targets: _containers.RepeatedScalarFieldContainer[str]
        amounts: _containers.RepeatedScalarFieldContainer[int]
        holds: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, sources: _Optional[_Iterable[str]] = ..., targets: _Optional[_Iterable[str]] = ..., amounts: _Optional[_Iterable[int]] = ..., holds: _Optional[_Iterable[str]] = ...) -> None: ...
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: MergedRequest.Transactions
    def __init__(self, transactions: _Optional[_Union[MergedRequest.Transactions, _Mapping]] = ...) -> None: ...

class Configuration(_message.Message):
    __slots__ = ("voters", "voters_outgoing", "learners", "former", "version")
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    VOTERS_OUTGOING_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    FORMER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedCompositeFieldContainer[Member]
    voters_outgoing: _containers.RepeatedCompositeFieldContainer[Member]
    learners: _containers.RepeatedCompositeFieldContainer[Member]
    former: _containers.RepeatedCompositeFieldContainer[Member]
    version: int
    def __init__(self, voters: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., voters_outgoing: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., learners: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., former: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., version: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("node_id", "address", "incarnation")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    address: str
    incarnation: int
    def __init__(self, node_id: _Optional[str] = ..., address: _Optional[str] = ..., incarnation: _Optional[int] = ...) -> None: ...

class Meta(_message.Message):
    __slots__ = ("format_version", "cluster", "cluster_id", "node_id", "incarnation", "origin", "id_given")
    FORMAT_VERSION_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    ID_GIVEN_FIELD_NUMBER: _ClassVar[int]
    format_version: int
    cluster: str
    cluster_id: int
    node_id: str
    incarnation: int
    origin: bytes
    id_given: bool
    def __init__(self, format_version: _Optional[int] = ..., cluster: _Optional[str] = ..., cluster_id: _Optional[int] = ..., node_id: _Optional[str] = ..., incarnation: _Optional[int] = ..., origin: _Optional[bytes] = ..., id_given: _Optional[bool] = ...) -> None: ...
