from bankd.pb import bank_pb2 as _bank_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SubmitTransfersRequest(_message.Message):
    __slots__ = ("client_tx_ids", "sources", "targets", "amounts", "memos", "references", "reverses", "currencies")
    CLIENT_TX_IDS_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    AMOUNTS_FIELD_NUMBER: _ClassVar[int]
    MEMOS_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    REVERSES_FIELD_NUMBER: _ClassVar[int]
    CURRENCIES_FIELD_NUMBER: _ClassVar[int]
    client_tx_ids: _containers.RepeatedScalarFieldContainer[str]
    sources: _containers.RepeatedScalarFieldContainer[str]
    targets: _containers.RepeatedScalarFieldContainer[str]
    amounts: _containers.RepeatedScalarFieldContainer[int]
    memos: _containers.RepeatedScalarFieldContainer[str]
    references: _containers.RepeatedScalarFieldContainer[str]
    reverses: _containers.RepeatedScalarFieldContainer[str]
    currencies: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, client_tx_ids: _Optional[_Iterable[str]] = ..., sources: _Optional[_Iterable[str]] = ..., targets: _Optional[_Iterable[str]] = ..., amounts: _Optional[_Iterable[int]] = ..., memos: _Optional[_Iterable[str]] = ..., references: _Optional[_Iterable[str]] = ..., reverses: _Optional[_Iterable[str]] = ..., currencies: _Optional[_Iterable[str]] = ...) -> None: ...

class SubmitTransfersResponse(_message.Message):
    __slots__ = ("index", "time_ns", "outcomes", "details", "currencies")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    CURRENCIES_FIELD_NUMBER: _ClassVar[int]
    index: int
    time_ns: int
    outcomes: bytes
    details: _containers.RepeatedCompositeFieldContainer[TransferDetail]
    currencies: _containers.RepeatedCompositeFieldContainer[Currency]
    def __init__(self, index: _Optional[int] = ..., time_ns: _Optional[int] = ..., outcomes: _Optional[bytes] = ..., details: _Optional[_Iterable[_Union[TransferDetail, _Mapping]]] = ..., currencies: _Optional[_Iterable[_Union[Currency, _Mapping]]] = ...) -> None: ...

class TransferDetail(_message.Message):
    __slots__ = ("row", "index", "time_ns", "available", "differs", "missing", "repeated", "reason", "exceeded", "needed_currency")
    ROW_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    DIFFERS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXCEEDED_FIELD_NUMBER: _ClassVar[int]
    NEEDED_CURRENCY_FIELD_NUMBER: _ClassVar[int]
    row: int
    index: int
    time_ns: int
    available: int
    differs: _containers.RepeatedScalarFieldContainer[str]
    missing: _containers.RepeatedScalarFieldContainer[str]
    repeated: bool
    reason: str
    exceeded: _bank_pb2.VelocityUse
    needed_currency: str
    def __init__(self, row: _Optional[int] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ..., available: _Optional[int] = ..., differs: _Optional[_Iterable[str]] = ..., missing: _Optional[_Iterable[str]] = ..., repeated: _Optional[bool] = ..., reason: _Optional[str] = ..., exceeded: _Optional[_Union[_bank_pb2.VelocityUse, _Mapping]] = ..., needed_currency: _Optional[str] = ...) -> None: ...

class SubmitTransactionsRequest(_message.Message):
    __slots__ = ("transactions",)
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedCompositeFieldContainer[Transaction]
    def __init__(self, transactions: _Optional[_Iterable[_Union[Transaction, _Mapping]]] = ...) -> None: ...

class Transaction(_message.Message):
    __slots__ = ("tx_id", "legs", "memo", "reference", "value_date", "labels")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    LEGS_FIELD_NUMBER: _ClassVar[int]
    MEMO_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    VALUE_DATE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    tx_id: str
    legs: _containers.RepeatedCompositeFieldContainer[Leg]
    memo: str
    reference: str
    value_date: str
    labels: _containers.ScalarMap[str, str]
    def __init__(self, tx_id: _Optional[str] = ..., legs: _Optional[_Iterable[_Union[Leg, _Mapping]]] = ..., memo: _Optional[str] = ..., reference: _Optional[str] = ..., value_date: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Leg(_message.Message):
    __slots__ = ("transfer", "open", "update", "check", "currency", "hold", "capture", "release", "close_period", "extend", "memo", "reference", "value_date")
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    CAPTURE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CLOSE_PERIOD_FIELD_NUMBER: _ClassVar[int]
    EXTEND_FIELD_NUMBER: _ClassVar[int]
    MEMO_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    VALUE_DATE_FIELD_NUMBER: _ClassVar[int]
    transfer: TransferLeg
    open: OpenLeg
    update: UpdateLeg
    check: CheckLeg
    currency: CurrencyLeg
    hold: HoldLeg
    capture: CaptureLeg
    release: ReleaseLeg
    close_period: ClosePeriodLeg
    extend: ExtendLeg
    memo: str
    reference: str
    value_date: str
    def __init__(self, transfer: _Optional[_Union[TransferLeg, _Mapping]] = ..., open: _Optional[_Union[OpenLeg, _Mapping]] = ..., update: _Optional[_Union[UpdateLeg, _Mapping]] = ..., check: _Optional[_Union[CheckLeg, _Mapping]] = ..., currency: _Optional[_Union[CurrencyLeg, _Mapping]] = ..., hold: _Optional[_Union[HoldLeg, _Mapping]] = ..., capture: _Optional[_Union[CaptureLeg, _Mapping]] = ..., release: _Optional[_Union[ReleaseLeg, _Mapping]] = ..., close_period: _Optional[_Union[ClosePeriodLeg, _Mapping]] = ..., extend: _Optional[_Union[ExtendLeg, _Mapping]] = ..., memo: _Optional[str] = ..., reference: _Optional[str] = ..., value_date: _Optional[str] = ...) -> None: ...

class TransferLeg(_message.Message):
    __slots__ = ("source", "target", "amount", "currency", "reverses", "up_to", "sweep", "force", "continues", "to_ceiling", "at_most")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    REVERSES_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    TO_CEILING_FIELD_NUMBER: _ClassVar[int]
    AT_MOST_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    amount: int
    currency: str
    reverses: str
    up_to: bool
    sweep: bool
    force: bool
    continues: bool
    to_ceiling: bool
    at_most: int
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., currency: _Optional[str] = ..., reverses: _Optional[str] = ..., up_to: _Optional[bool] = ..., sweep: _Optional[bool] = ..., force: _Optional[bool] = ..., continues: _Optional[bool] = ..., to_ceiling: _Optional[bool] = ..., at_most: _Optional[int] = ...) -> None: ...

class HoldLeg(_message.Message):
    __slots__ = ("source", "target", "amount", "currency", "up_to", "force", "expires_in_ms", "never_expires", "continues", "at_most")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    NEVER_EXPIRES_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    AT_MOST_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    amount: int
    currency: str
    up_to: bool
    force: bool
    expires_in_ms: int
    never_expires: bool
    continues: bool
    at_most: int
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., currency: _Optional[str] = ..., up_to: _Optional[bool] = ..., force: _Optional[bool] = ..., expires_in_ms: _Optional[int] = ..., never_expires: _Optional[bool] = ..., continues: _Optional[bool] = ..., at_most: _Optional[int] = ...) -> None: ...

class ExtendLeg(_message.Message):
    __slots__ = ("source", "target", "amount", "currency", "hold", "expires_in_ms", "never_expires")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    NEVER_EXPIRES_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    amount: int
    currency: str
    hold: str
    expires_in_ms: int
    never_expires: bool
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., currency: _Optional[str] = ..., hold: _Optional[str] = ..., expires_in_ms: _Optional[int] = ..., never_expires: _Optional[bool] = ...) -> None: ...

class CaptureLeg(_message.Message):
    __slots__ = ("source", "target", "amount", "currency", "force", "hold", "rest", "keep_open", "beyond_hold")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    REST_FIELD_NUMBER: _ClassVar[int]
    KEEP_OPEN_FIELD_NUMBER: _ClassVar[int]
    BEYOND_HOLD_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    amount: int
    currency: str
    force: bool
    hold: str
    rest: bool
    keep_open: bool
    beyond_hold: bool
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., currency: _Optional[str] = ..., force: _Optional[bool] = ..., hold: _Optional[str] = ..., rest: _Optional[bool] = ..., keep_open: _Optional[bool] = ..., beyond_hold: _Optional[bool] = ...) -> None: ...

class ReleaseLeg(_message.Message):
    __slots__ = ("source", "target", "amount", "currency", "hold", "rest")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    REST_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    amount: int
    currency: str
    hold: str
    rest: bool
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., currency: _Optional[str] = ..., hold: _Optional[str] = ..., rest: _Optional[bool] = ...) -> None: ...

class VelocityLimits(_message.Message):
    __slots__ = ("limits",)
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    limits: _containers.RepeatedCompositeFieldContainer[_bank_pb2.VelocityLimit]
    def __init__(self, limits: _Optional[_Iterable[_Union[_bank_pb2.VelocityLimit, _Mapping]]] = ...) -> None: ...

class OpenLeg(_message.Message):
    __slots__ = ("account", "currency", "floor", "ceiling", "state", "account_labels", "exist_ok", "velocity", "spend_until")
    class AccountLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    CEILING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_LABELS_FIELD_NUMBER: _ClassVar[int]
    EXIST_OK_FIELD_NUMBER: _ClassVar[int]
    VELOCITY_FIELD_NUMBER: _ClassVar[int]
    SPEND_UNTIL_FIELD_NUMBER: _ClassVar[int]
    account: str
    currency: str
    floor: int
    ceiling: int
    state: str
    account_labels: _containers.ScalarMap[str, str]
    exist_ok: bool
    velocity: VelocityLimits
    spend_until: int
    def __init__(self, account: _Optional[str] = ..., currency: _Optional[str] = ..., floor: _Optional[int] = ..., ceiling: _Optional[int] = ..., state: _Optional[str] = ..., account_labels: _Optional[_Mapping[str, str]] = ..., exist_ok: _Optional[bool] = ..., velocity: _Optional[_Union[VelocityLimits, _Mapping]] = ..., spend_until: _Optional[int] = ...) -> None: ...

class UpdateLeg(_message.Message):
    __slots__ = ("account", "floor", "ceiling", "state", "account_labels", "velocity", "spend_until")
    class AccountLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    CEILING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_LABELS_FIELD_NUMBER: _ClassVar[int]
    VELOCITY_FIELD_NUMBER: _ClassVar[int]
    SPEND_UNTIL_FIELD_NUMBER: _ClassVar[int]
    account: str
    floor: int
    ceiling: int
    state: str
    account_labels: _containers.ScalarMap[str, str]
    velocity: VelocityLimits
    spend_until: int
    def __init__(self, account: _Optional[str] = ..., floor: _Optional[int] = ..., ceiling: _Optional[int] = ..., state: _Optional[str] = ..., account_labels: _Optional[_Mapping[str, str]] = ..., velocity: _Optional[_Union[VelocityLimits, _Mapping]] = ..., spend_until: _Optional[int] = ...) -> None: ...

class CheckLeg(_message.Message):
    __slots__ = ("account", "balance_min", "balance_max", "available_min", "available_max")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BALANCE_MIN_FIELD_NUMBER: _ClassVar[int]
    BALANCE_MAX_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_MIN_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_MAX_FIELD_NUMBER: _ClassVar[int]
    account: str
    balance_min: int
    balance_max: int
    available_min: int
    available_max: int
    def __init__(self, account: _Optional[str] = ..., balance_min: _Optional[int] = ..., balance_max: _Optional[int] = ..., available_min: _Optional[int] = ..., available_max: _Optional[int] = ...) -> None: ...

class CurrencyLeg(_message.Message):
    __slots__ = ("currency", "exponent", "is_default")
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    EXPONENT_FIELD_NUMBER: _ClassVar[int]
    IS_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    currency: str
    exponent: int
    is_default: bool
    def __init__(self, currency: _Optional[str] = ..., exponent: _Optional[int] = ..., is_default: _Optional[bool] = ...) -> None: ...

class ClosePeriodLeg(_message.Message):
    __slots__ = ("last_day",)
    LAST_DAY_FIELD_NUMBER: _ClassVar[int]
    last_day: str
    def __init__(self, last_day: _Optional[str] = ...) -> None: ...

class SubmitTransactionsResponse(_message.Message):
    __slots__ = ("outcomes", "currencies")
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    CURRENCIES_FIELD_NUMBER: _ClassVar[int]
    outcomes: _containers.RepeatedCompositeFieldContainer[TransactionOutcome]
    currencies: _containers.RepeatedCompositeFieldContainer[Currency]
    def __init__(self, outcomes: _Optional[_Iterable[_Union[TransactionOutcome, _Mapping]]] = ..., currencies: _Optional[_Iterable[_Union[Currency, _Mapping]]] = ...) -> None: ...

class TransactionOutcome(_message.Message):
    __slots__ = ("status", "reason", "index", "time_ns", "leg", "available", "missing", "differs", "repeated", "amounts", "exceeded", "beyond", "needed_currency")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    LEG_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    DIFFERS_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    AMOUNTS_FIELD_NUMBER: _ClassVar[int]
    EXCEEDED_FIELD_NUMBER: _ClassVar[int]
    BEYOND_FIELD_NUMBER: _ClassVar[int]
    NEEDED_CURRENCY_FIELD_NUMBER: _ClassVar[int]
    status: _bank_pb2.TransferStatus
    reason: str
    index: int
    time_ns: int
    leg: int
    available: int
    missing: _containers.RepeatedScalarFieldContainer[str]
    differs: _containers.RepeatedScalarFieldContainer[str]
    repeated: bool
    amounts: _containers.RepeatedScalarFieldContainer[int]
    exceeded: _bank_pb2.VelocityUse
    beyond: _containers.RepeatedScalarFieldContainer[int]
    needed_currency: str
    def __init__(self, status: _Optional[_Union[_bank_pb2.TransferStatus, str]] = ..., reason: _Optional[str] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ..., leg: _Optional[int] = ..., available: _Optional[int] = ..., missing: _Optional[_Iterable[str]] = ..., differs: _Optional[_Iterable[str]] = ..., repeated: _Optional[bool] = ..., amounts: _Optional[_Iterable[int]] = ..., exceeded: _Optional[_Union[_bank_pb2.VelocityUse, _Mapping]] = ..., beyond: _Optional[_Iterable[int]] = ..., needed_currency: _Optional[str] = ...) -> None: ...

class GetTransactionRequest(_message.Message):
    __slots__ = ("tx_id", "read", "with_extensions")
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WITH_EXTENSIONS_FIELD_NUMBER: _ClassVar[int]
    tx_id: str
    read: _bank_pb2.ReadOptions
    with_extensions: bool
    def __init__(self, tx_id: _Optional[str] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., with_extensions: _Optional[bool] = ...) -> None: ...

class GetTransactionResponse(_message.Message):
    __slots__ = ("rows", "index", "age_ms")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    rows: _containers.RepeatedCompositeFieldContainer[Transfer]
    index: int
    age_ms: int
    def __init__(self, rows: _Optional[_Iterable[_Union[Transfer, _Mapping]]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class Hold(_message.Message):
    __slots__ = ("id", "source", "target", "state", "amount", "held", "captured", "released", "expired", "created_ns", "expires_ns", "currency", "exponent", "caller")
    ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    CAPTURED_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    CREATED_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_NS_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    EXPONENT_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    id: str
    source: str
    target: str
    state: str
    amount: int
    held: int
    captured: int
    released: int
    expired: int
    created_ns: int
    expires_ns: int
    currency: str
    exponent: int
    caller: str
    def __init__(self, id: _Optional[str] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., state: _Optional[str] = ..., amount: _Optional[int] = ..., held: _Optional[int] = ..., captured: _Optional[int] = ..., released: _Optional[int] = ..., expired: _Optional[int] = ..., created_ns: _Optional[int] = ..., expires_ns: _Optional[int] = ..., currency: _Optional[str] = ..., exponent: _Optional[int] = ..., caller: _Optional[str] = ...) -> None: ...

class GetHoldRequest(_message.Message):
    __slots__ = ("hold", "read", "with_extensions")
    HOLD_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WITH_EXTENSIONS_FIELD_NUMBER: _ClassVar[int]
    hold: str
    read: _bank_pb2.ReadOptions
    with_extensions: bool
    def __init__(self, hold: _Optional[str] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., with_extensions: _Optional[bool] = ...) -> None: ...

class GetHoldResponse(_message.Message):
    __slots__ = ("hold", "rows", "index", "age_ms")
    HOLD_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    hold: Hold
    rows: _containers.RepeatedCompositeFieldContainer[Transfer]
    index: int
    age_ms: int
    def __init__(self, hold: _Optional[_Union[Hold, _Mapping]] = ..., rows: _Optional[_Iterable[_Union[Transfer, _Mapping]]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class ListHoldsRequest(_message.Message):
    __slots__ = ("account", "after", "limit", "read")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    after: str
    limit: int
    read: _bank_pb2.ReadOptions
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class ListHoldsResponse(_message.Message):
    __slots__ = ("holds", "next_after", "index", "age_ms")
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    holds: _containers.RepeatedCompositeFieldContainer[Hold]
    next_after: str
    index: int
    age_ms: int
    def __init__(self, holds: _Optional[_Iterable[_Union[Hold, _Mapping]]] = ..., next_after: _Optional[str] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class Currency(_message.Message):
    __slots__ = ("code", "exponent", "is_default")
    CODE_FIELD_NUMBER: _ClassVar[int]
    EXPONENT_FIELD_NUMBER: _ClassVar[int]
    IS_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    code: str
    exponent: int
    is_default: bool
    def __init__(self, code: _Optional[str] = ..., exponent: _Optional[int] = ..., is_default: _Optional[bool] = ...) -> None: ...

class ListCurrenciesRequest(_message.Message):
    __slots__ = ("read",)
    READ_FIELD_NUMBER: _ClassVar[int]
    read: _bank_pb2.ReadOptions
    def __init__(self, read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class ListCurrenciesResponse(_message.Message):
    __slots__ = ("currencies", "index", "age_ms")
    CURRENCIES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    currencies: _containers.RepeatedCompositeFieldContainer[Currency]
    index: int
    age_ms: int
    def __init__(self, currencies: _Optional[_Iterable[_Union[Currency, _Mapping]]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class ClosedPeriod(_message.Message):
    __slots__ = ("last_day", "index", "time_ns")
    LAST_DAY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    last_day: str
    index: int
    time_ns: int
    def __init__(self, last_day: _Optional[str] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ...) -> None: ...

class ListClosedPeriodsRequest(_message.Message):
    __slots__ = ("read",)
    READ_FIELD_NUMBER: _ClassVar[int]
    read: _bank_pb2.ReadOptions
    def __init__(self, read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class ListClosedPeriodsResponse(_message.Message):
    __slots__ = ("periods", "index", "age_ms")
    PERIODS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    periods: _containers.RepeatedCompositeFieldContainer[ClosedPeriod]
    index: int
    age_ms: int
    def __init__(self, periods: _Optional[_Iterable[_Union[ClosedPeriod, _Mapping]]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class SumBalancesRequest(_message.Message):
    __slots__ = ("prefix", "labels", "system", "read", "at_index", "at_ns", "expires_before_ns")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    AT_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_BEFORE_NS_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    labels: _containers.ScalarMap[str, str]
    system: bool
    read: _bank_pb2.ReadOptions
    at_index: int
    at_ns: int
    expires_before_ns: int
    def __init__(self, prefix: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., system: _Optional[bool] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., at_index: _Optional[int] = ..., at_ns: _Optional[int] = ..., expires_before_ns: _Optional[int] = ...) -> None: ...

class SumBalancesResponse(_message.Message):
    __slots__ = ("sums", "index", "provisional", "at_ns", "expires_before_ns")
    SUMS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    AT_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_BEFORE_NS_FIELD_NUMBER: _ClassVar[int]
    sums: _containers.RepeatedCompositeFieldContainer[BalanceSum]
    index: int
    provisional: bool
    at_ns: int
    expires_before_ns: int
    def __init__(self, sums: _Optional[_Iterable[_Union[BalanceSum, _Mapping]]] = ..., index: _Optional[int] = ..., provisional: _Optional[bool] = ..., at_ns: _Optional[int] = ..., expires_before_ns: _Optional[int] = ...) -> None: ...

class BalanceSum(_message.Message):
    __slots__ = ("currency", "balance", "accounts", "held", "incoming", "positive", "available")
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    INCOMING_FIELD_NUMBER: _ClassVar[int]
    POSITIVE_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    currency: Currency
    balance: str
    accounts: int
    held: str
    incoming: str
    positive: str
    available: str
    def __init__(self, currency: _Optional[_Union[Currency, _Mapping]] = ..., balance: _Optional[str] = ..., accounts: _Optional[int] = ..., held: _Optional[str] = ..., incoming: _Optional[str] = ..., positive: _Optional[str] = ..., available: _Optional[str] = ...) -> None: ...

class GetTurnoverRequest(_message.Message):
    __slots__ = ("since", "until", "by_value_date", "prefix", "groups", "splits", "group", "after", "limit", "at_index", "read")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    BY_VALUE_DATE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    SPLITS_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    since: Boundary
    until: Boundary
    by_value_date: bool
    prefix: str
    groups: _containers.RepeatedCompositeFieldContainer[AccountGroup]
    splits: _containers.RepeatedCompositeFieldContainer[Boundary]
    group: str
    after: str
    limit: int
    at_index: int
    read: _bank_pb2.ReadOptions
    def __init__(self, since: _Optional[_Union[Boundary, _Mapping]] = ..., until: _Optional[_Union[Boundary, _Mapping]] = ..., by_value_date: _Optional[bool] = ..., prefix: _Optional[str] = ..., groups: _Optional[_Iterable[_Union[AccountGroup, _Mapping]]] = ..., splits: _Optional[_Iterable[_Union[Boundary, _Mapping]]] = ..., group: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., at_index: _Optional[int] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class Boundary(_message.Message):
    __slots__ = ("time_ns", "date")
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    DATE_FIELD_NUMBER: _ClassVar[int]
    time_ns: int
    date: str
    def __init__(self, time_ns: _Optional[int] = ..., date: _Optional[str] = ...) -> None: ...

class AccountGroup(_message.Message):
    __slots__ = ("name", "patterns", "wildcards")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERNS_FIELD_NUMBER: _ClassVar[int]
    WILDCARDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    patterns: _containers.RepeatedScalarFieldContainer[str]
    wildcards: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., patterns: _Optional[_Iterable[str]] = ..., wildcards: _Optional[_Iterable[str]] = ...) -> None: ...

class GetTurnoverResponse(_message.Message):
    __slots__ = ("lines", "totals", "unmatched_accounts", "next_after", "index", "provisional", "closed", "late_openings")
    LINES_FIELD_NUMBER: _ClassVar[int]
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    UNMATCHED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    LATE_OPENINGS_FIELD_NUMBER: _ClassVar[int]
    lines: _containers.RepeatedCompositeFieldContainer[TurnoverLine]
    totals: _containers.RepeatedCompositeFieldContainer[TurnoverLine]
    unmatched_accounts: _containers.RepeatedScalarFieldContainer[str]
    next_after: str
    index: int
    provisional: bool
    closed: bool
    late_openings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, lines: _Optional[_Iterable[_Union[TurnoverLine, _Mapping]]] = ..., totals: _Optional[_Iterable[_Union[TurnoverLine, _Mapping]]] = ..., unmatched_accounts: _Optional[_Iterable[str]] = ..., next_after: _Optional[str] = ..., index: _Optional[int] = ..., provisional: _Optional[bool] = ..., closed: _Optional[bool] = ..., late_openings: _Optional[_Iterable[str]] = ...) -> None: ...

class TurnoverLine(_message.Message):
    __slots__ = ("name", "currency", "opening_balance", "debits", "credits", "count", "closing_balance", "accounts", "changes", "funded_account")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    OPENING_BALANCE_FIELD_NUMBER: _ClassVar[int]
    DEBITS_FIELD_NUMBER: _ClassVar[int]
    CREDITS_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    CLOSING_BALANCE_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    FUNDED_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    name: str
    currency: Currency
    opening_balance: str
    debits: str
    credits: str
    count: int
    closing_balance: str
    accounts: int
    changes: _containers.RepeatedScalarFieldContainer[str]
    funded_account: str
    def __init__(self, name: _Optional[str] = ..., currency: _Optional[_Union[Currency, _Mapping]] = ..., opening_balance: _Optional[str] = ..., debits: _Optional[str] = ..., credits: _Optional[str] = ..., count: _Optional[int] = ..., closing_balance: _Optional[str] = ..., accounts: _Optional[int] = ..., changes: _Optional[_Iterable[str]] = ..., funded_account: _Optional[str] = ...) -> None: ...

class DryRunRequest(_message.Message):
    __slots__ = ("calls", "read", "at_index", "keep", "carried")
    class CarriedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    CALLS_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    CARRIED_FIELD_NUMBER: _ClassVar[int]
    calls: _containers.RepeatedCompositeFieldContainer[DryRunCall]
    read: _bank_pb2.ReadOptions
    at_index: int
    keep: _containers.RepeatedScalarFieldContainer[str]
    carried: _containers.ScalarMap[str, bytes]
    def __init__(self, calls: _Optional[_Iterable[_Union[DryRunCall, _Mapping]]] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., at_index: _Optional[int] = ..., keep: _Optional[_Iterable[str]] = ..., carried: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class DryRunCall(_message.Message):
    __slots__ = ("create_account", "submit_transfers", "submit_transactions")
    CREATE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    create_account: _bank_pb2.CreateAccountRequest
    submit_transfers: SubmitTransfersRequest
    submit_transactions: SubmitTransactionsRequest
    def __init__(self, create_account: _Optional[_Union[_bank_pb2.CreateAccountRequest, _Mapping]] = ..., submit_transfers: _Optional[_Union[SubmitTransfersRequest, _Mapping]] = ..., submit_transactions: _Optional[_Union[SubmitTransactionsRequest, _Mapping]] = ...) -> None: ...

class DryRunResponse(_message.Message):
    __slots__ = ("answers", "index", "denied", "carried")
    class CarriedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DENIED_FIELD_NUMBER: _ClassVar[int]
    CARRIED_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[DryRunAnswer]
    index: int
    denied: bool
    carried: _containers.ScalarMap[str, bytes]
    def __init__(self, answers: _Optional[_Iterable[_Union[DryRunAnswer, _Mapping]]] = ..., index: _Optional[int] = ..., denied: _Optional[bool] = ..., carried: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class DryRunAnswer(_message.Message):
    __slots__ = ("create_account", "submit_transfers", "submit_transactions", "differs")
    CREATE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    SUBMIT_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    DIFFERS_FIELD_NUMBER: _ClassVar[int]
    create_account: _bank_pb2.CreateAccountResponse
    submit_transfers: SubmitTransfersResponse
    submit_transactions: SubmitTransactionsResponse
    differs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, create_account: _Optional[_Union[_bank_pb2.CreateAccountResponse, _Mapping]] = ..., submit_transfers: _Optional[_Union[SubmitTransfersResponse, _Mapping]] = ..., submit_transactions: _Optional[_Union[SubmitTransactionsResponse, _Mapping]] = ..., differs: _Optional[_Iterable[str]] = ...) -> None: ...

class GetAccountRequest(_message.Message):
    __slots__ = ("account", "read")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    read: _bank_pb2.ReadOptions
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ...) -> None: ...

class Account(_message.Message):
    __slots__ = ("account", "balance", "initial_balance", "created_index", "created_ns", "currency", "exponent", "floor", "ceiling", "state", "labels", "updated_index", "velocity", "held", "incoming", "available", "spend_until", "expired")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    INITIAL_BALANCE_FIELD_NUMBER: _ClassVar[int]
    CREATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    CREATED_NS_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    EXPONENT_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    CEILING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    VELOCITY_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    INCOMING_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    SPEND_UNTIL_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    currency: str
    exponent: int
    floor: int
    ceiling: int
    state: str
    labels: _containers.ScalarMap[str, str]
    updated_index: int
    velocity: _containers.RepeatedCompositeFieldContainer[_bank_pb2.VelocityUse]
    held: int
    incoming: int
    available: int
    spend_until: int
    expired: bool
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., balance: _Optional[int] = ..., initial_balance: _Optional[int] = ..., created_index: _Optional[int] = ..., created_ns: _Optional[int] = ..., currency: _Optional[str] = ..., exponent: _Optional[int] = ..., floor: _Optional[int] = ..., ceiling: _Optional[int] = ..., state: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., updated_index: _Optional[int] = ..., velocity: _Optional[_Iterable[_Union[_bank_pb2.VelocityUse, _Mapping]]] = ..., held: _Optional[int] = ..., incoming: _Optional[int] = ..., available: _Optional[int] = ..., spend_until: _Optional[int] = ..., expired: _Optional[bool] = ...) -> None: ...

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
    __slots__ = ("after", "limit", "system", "read", "at_index", "prefix", "labels", "at_ns", "expires_before_ns")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    AT_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_BEFORE_NS_FIELD_NUMBER: _ClassVar[int]
    after: str
    limit: int
    system: bool
    read: _bank_pb2.ReadOptions
    at_index: int
    prefix: str
    labels: _containers.ScalarMap[str, str]
    at_ns: int
    expires_before_ns: int
    def __init__(self, after: _Optional[str] = ..., limit: _Optional[int] = ..., system: _Optional[bool] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., at_index: _Optional[int] = ..., prefix: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., at_ns: _Optional[int] = ..., expires_before_ns: _Optional[int] = ...) -> None: ...

class ListAccountsResponse(_message.Message):
    __slots__ = ("accounts", "more", "index", "age_ms", "next_after", "holds_index", "provisional", "at_ns", "expires_before_ns")
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    HOLDS_INDEX_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    AT_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_BEFORE_NS_FIELD_NUMBER: _ClassVar[int]
    accounts: _containers.RepeatedCompositeFieldContainer[Account]
    more: bool
    index: int
    age_ms: int
    next_after: str
    holds_index: int
    provisional: bool
    at_ns: int
    expires_before_ns: int
    def __init__(self, accounts: _Optional[_Iterable[_Union[Account, _Mapping]]] = ..., more: _Optional[bool] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., next_after: _Optional[str] = ..., holds_index: _Optional[int] = ..., provisional: _Optional[bool] = ..., at_ns: _Optional[int] = ..., expires_before_ns: _Optional[int] = ...) -> None: ...

class ListTransfersRequest(_message.Message):
    __slots__ = ("account", "since_ns", "until_ns", "until_index", "statuses", "text", "newest_first", "limit", "page_token", "read", "with_suffix", "page_token_suffix", "kinds", "reference", "value_date_min", "value_date_max", "caller", "labels", "amount_min", "amount_max", "prefix", "with_packed_rows", "totals", "only_refunded", "only_day")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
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
    KINDS_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    VALUE_DATE_MIN_FIELD_NUMBER: _ClassVar[int]
    VALUE_DATE_MAX_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_MIN_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_MAX_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    WITH_PACKED_ROWS_FIELD_NUMBER: _ClassVar[int]
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    ONLY_REFUNDED_FIELD_NUMBER: _ClassVar[int]
    ONLY_DAY_FIELD_NUMBER: _ClassVar[int]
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
    kinds: _containers.RepeatedScalarFieldContainer[str]
    reference: str
    value_date_min: str
    value_date_max: str
    caller: str
    labels: _containers.ScalarMap[str, str]
    amount_min: int
    amount_max: int
    prefix: str
    with_packed_rows: bool
    totals: _containers.RepeatedScalarFieldContainer[int]
    only_refunded: bool
    only_day: str
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., since_ns: _Optional[int] = ..., until_ns: _Optional[int] = ..., until_index: _Optional[int] = ..., statuses: _Optional[_Iterable[_Union[_bank_pb2.TransferStatus, str]]] = ..., text: _Optional[str] = ..., newest_first: _Optional[bool] = ..., limit: _Optional[int] = ..., page_token: _Optional[str] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., with_suffix: _Optional[bool] = ..., page_token_suffix: _Optional[str] = ..., kinds: _Optional[_Iterable[str]] = ..., reference: _Optional[str] = ..., value_date_min: _Optional[str] = ..., value_date_max: _Optional[str] = ..., caller: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., amount_min: _Optional[int] = ..., amount_max: _Optional[int] = ..., prefix: _Optional[str] = ..., with_packed_rows: _Optional[bool] = ..., totals: _Optional[_Iterable[int]] = ..., only_refunded: _Optional[bool] = ..., only_day: _Optional[str] = ...) -> None: ...

class ListTransfersResponse(_message.Message):
    __slots__ = ("transfers", "next_page_token", "index", "age_ms", "balance", "searched", "stopped_early", "packed_rows", "row_tokens")
    TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    SEARCHED_FIELD_NUMBER: _ClassVar[int]
    STOPPED_EARLY_FIELD_NUMBER: _ClassVar[int]
    PACKED_ROWS_FIELD_NUMBER: _ClassVar[int]
    ROW_TOKENS_FIELD_NUMBER: _ClassVar[int]
    transfers: _containers.RepeatedCompositeFieldContainer[Transfer]
    next_page_token: str
    index: int
    age_ms: int
    balance: int
    searched: bool
    stopped_early: bool
    packed_rows: bytes
    row_tokens: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, transfers: _Optional[_Iterable[_Union[Transfer, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., balance: _Optional[int] = ..., searched: _Optional[bool] = ..., stopped_early: _Optional[bool] = ..., packed_rows: _Optional[bytes] = ..., row_tokens: _Optional[_Iterable[str]] = ...) -> None: ...

class Transfer(_message.Message):
    __slots__ = ("client_tx_id", "source", "target", "amount", "status", "index", "time_ns", "available", "memo", "reference", "reverses", "balance", "missing", "reason", "currency", "exponent", "value_date", "labels", "caller", "leg", "legs", "asked", "up_to", "sweep", "force", "reversed", "kind", "floor", "ceiling", "state", "account_labels", "exist_ok", "balance_min", "balance_max", "available_min", "available_max", "is_default", "hold", "held", "released", "rest", "keep_open", "expires_in_ms", "never_expires", "velocity", "exceeded", "last_day", "continues", "spend_until", "to_ceiling", "at_most", "left_over", "beyond_hold", "beyond", "named_hold")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class AccountLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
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
    REASON_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    EXPONENT_FIELD_NUMBER: _ClassVar[int]
    VALUE_DATE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    LEG_FIELD_NUMBER: _ClassVar[int]
    LEGS_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    REVERSED_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    CEILING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_LABELS_FIELD_NUMBER: _ClassVar[int]
    EXIST_OK_FIELD_NUMBER: _ClassVar[int]
    BALANCE_MIN_FIELD_NUMBER: _ClassVar[int]
    BALANCE_MAX_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_MIN_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_MAX_FIELD_NUMBER: _ClassVar[int]
    IS_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    REST_FIELD_NUMBER: _ClassVar[int]
    KEEP_OPEN_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    NEVER_EXPIRES_FIELD_NUMBER: _ClassVar[int]
    VELOCITY_FIELD_NUMBER: _ClassVar[int]
    EXCEEDED_FIELD_NUMBER: _ClassVar[int]
    LAST_DAY_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    SPEND_UNTIL_FIELD_NUMBER: _ClassVar[int]
    TO_CEILING_FIELD_NUMBER: _ClassVar[int]
    AT_MOST_FIELD_NUMBER: _ClassVar[int]
    LEFT_OVER_FIELD_NUMBER: _ClassVar[int]
    BEYOND_HOLD_FIELD_NUMBER: _ClassVar[int]
    BEYOND_FIELD_NUMBER: _ClassVar[int]
    NAMED_HOLD_FIELD_NUMBER: _ClassVar[int]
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
    reason: str
    currency: str
    exponent: int
    value_date: str
    labels: _containers.ScalarMap[str, str]
    caller: str
    leg: int
    legs: int
    asked: int
    up_to: bool
    sweep: bool
    force: bool
    reversed: int
    kind: str
    floor: int
    ceiling: int
    state: str
    account_labels: _containers.ScalarMap[str, str]
    exist_ok: bool
    balance_min: int
    balance_max: int
    available_min: int
    available_max: int
    is_default: bool
    hold: str
    held: int
    released: int
    rest: bool
    keep_open: bool
    expires_in_ms: int
    never_expires: bool
    velocity: VelocityLimits
    exceeded: _bank_pb2.VelocityUse
    last_day: str
    continues: bool
    spend_until: int
    to_ceiling: bool
    at_most: int
    left_over: int
    beyond_hold: bool
    beyond: int
    named_hold: str
    def __init__(self, client_tx_id: _Optional[str] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., amount: _Optional[int] = ..., status: _Optional[_Union[_bank_pb2.TransferStatus, str]] = ..., index: _Optional[int] = ..., time_ns: _Optional[int] = ..., available: _Optional[int] = ..., memo: _Optional[str] = ..., reference: _Optional[str] = ..., reverses: _Optional[str] = ..., balance: _Optional[int] = ..., missing: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., currency: _Optional[str] = ..., exponent: _Optional[int] = ..., value_date: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., caller: _Optional[str] = ..., leg: _Optional[int] = ..., legs: _Optional[int] = ..., asked: _Optional[int] = ..., up_to: _Optional[bool] = ..., sweep: _Optional[bool] = ..., force: _Optional[bool] = ..., reversed: _Optional[int] = ..., kind: _Optional[str] = ..., floor: _Optional[int] = ..., ceiling: _Optional[int] = ..., state: _Optional[str] = ..., account_labels: _Optional[_Mapping[str, str]] = ..., exist_ok: _Optional[bool] = ..., balance_min: _Optional[int] = ..., balance_max: _Optional[int] = ..., available_min: _Optional[int] = ..., available_max: _Optional[int] = ..., is_default: _Optional[bool] = ..., hold: _Optional[str] = ..., held: _Optional[int] = ..., released: _Optional[int] = ..., rest: _Optional[bool] = ..., keep_open: _Optional[bool] = ..., expires_in_ms: _Optional[int] = ..., never_expires: _Optional[bool] = ..., velocity: _Optional[_Union[VelocityLimits, _Mapping]] = ..., exceeded: _Optional[_Union[_bank_pb2.VelocityUse, _Mapping]] = ..., last_day: _Optional[str] = ..., continues: _Optional[bool] = ..., spend_until: _Optional[int] = ..., to_ceiling: _Optional[bool] = ..., at_most: _Optional[int] = ..., left_over: _Optional[int] = ..., beyond_hold: _Optional[bool] = ..., beyond: _Optional[int] = ..., named_hold: _Optional[str] = ...) -> None: ...

class ListChangesRequest(_message.Message):
    __slots__ = ("account", "after", "limit", "read", "wait_ms", "with_suffix", "after_suffix", "kinds", "with_packed_rows")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WITH_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    WITH_PACKED_ROWS_FIELD_NUMBER: _ClassVar[int]
    account: _bank_pb2.AccountId
    after: str
    limit: int
    read: _bank_pb2.ReadOptions
    wait_ms: int
    with_suffix: bool
    after_suffix: str
    kinds: _containers.RepeatedScalarFieldContainer[str]
    with_packed_rows: bool
    def __init__(self, account: _Optional[_Union[_bank_pb2.AccountId, _Mapping]] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., read: _Optional[_Union[_bank_pb2.ReadOptions, _Mapping]] = ..., wait_ms: _Optional[int] = ..., with_suffix: _Optional[bool] = ..., after_suffix: _Optional[str] = ..., kinds: _Optional[_Iterable[str]] = ..., with_packed_rows: _Optional[bool] = ...) -> None: ...

class ListChangesResponse(_message.Message):
    __slots__ = ("changes", "position", "more", "index", "age_ms", "rollback", "packed_rows")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    PACKED_ROWS_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[Change]
    position: str
    more: bool
    index: int
    age_ms: int
    rollback: Rollback
    packed_rows: bytes
    def __init__(self, changes: _Optional[_Iterable[_Union[Change, _Mapping]]] = ..., position: _Optional[str] = ..., more: _Optional[bool] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., rollback: _Optional[_Union[Rollback, _Mapping]] = ..., packed_rows: _Optional[bytes] = ...) -> None: ...

class Rollback(_message.Message):
    __slots__ = ("last_position", "may_have_missed")
    LAST_POSITION_FIELD_NUMBER: _ClassVar[int]
    MAY_HAVE_MISSED_FIELD_NUMBER: _ClassVar[int]
    last_position: str
    may_have_missed: bool
    def __init__(self, last_position: _Optional[str] = ..., may_have_missed: _Optional[bool] = ...) -> None: ...

class Change(_message.Message):
    __slots__ = ("position", "opened", "transfer")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    OPENED_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    position: str
    opened: Account
    transfer: Transfer
    def __init__(self, position: _Optional[str] = ..., opened: _Optional[_Union[Account, _Mapping]] = ..., transfer: _Optional[_Union[Transfer, _Mapping]] = ...) -> None: ...
