"""The HTTP API. It has no login, so every caller may do everything (see README.md)."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC
from typing import Annotated
from zoneinfo import ZoneInfo

from fastapi import APIRouter, Depends, FastAPI, Header, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse

from bankd import BankClient, errors

from . import payments, schemas
from .reports import Reports
from .schemas import Currency, Month, Name, Receipt, minor, text

STATUS_CODES: dict[type[Exception], int] = {
    errors.TransferRefused: 402,  # The ledger has refused, so a new try needs a new key.
    errors.NotFound: 404,
    payments.NotFound: 404,
    errors.AccountTaken: 409,
    errors.IdConflict: 409,  # The key was used for another request.
    errors.InvalidArgument: 422,
    schemas.InvalidAmount: 422,
    # After these four, the caller must send the request again with the same key.
    errors.OutcomeUnknown: 503,  # The money may have moved.
    errors.Unavailable: 503,
    errors.Overloaded: 503,
    errors.DeadlineExceeded: 503,
}


def create_app(bank: BankClient, reports: Reports) -> FastAPI:
    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, object]]:
        async with bank, reports.following():
            await payments.set_up(bank)
            yield {"bank": bank, "reports": reports}

    app = FastAPI(title="Marketplace", lifespan=lifespan, exception_handlers=dict.fromkeys(STATUS_CODES, answer_error))
    app.exception_handler(RequestValidationError)(answer_invalid)
    app.include_router(router)
    return app


async def answer_error(request: Request, error: Exception) -> JSONResponse:
    status = next(STATUS_CODES[kind] for kind in type(error).__mro__ if kind in STATUS_CODES)
    reason = {"reason": error.reason} if isinstance(error, errors.BankError) else {}
    return JSONResponse({**reason, "detail": str(error)}, status, {"Retry-After": "1"} if status == 503 else None)


async def answer_invalid(request: Request, error: RequestValidationError) -> JSONResponse:
    """FastAPI's own answer repeats the input, and fails with 500 on one that JSON cannot hold, such as NaN."""
    faults = [f"{'.'.join(map(str, fault['loc']))}: {fault['msg']}" for fault in error.errors()]
    return JSONResponse({"detail": "; ".join(faults).encode(errors="replace").decode()}, 422)


async def get_bank(request: Request) -> BankClient:
    bank: BankClient = request.state.bank
    return bank


Bank = Annotated[BankClient, Depends(get_bank)]
Key = Annotated[
    Name, Header(alias="Idempotency-Key", description="New for each request, and the same for its retries.")
]
router = APIRouter()


@router.post("/users", status_code=204)
async def add_user(bank: Bank, key: Key, body: schemas.NewUser) -> None:
    await payments.add_user(bank, key, body.name)


@router.post("/users/{user}/freeze", status_code=204)
async def set_frozen(bank: Bank, key: Key, user: Name, body: schemas.Freeze) -> None:
    await payments.set_frozen(bank, key, user, body.frozen)


@router.get("/users/{user}/{currency}")
async def get_wallet(bank: Bank, user: Name, currency: Currency) -> schemas.Wallet:
    return schemas.Wallet.of(await bank.get_account(payments.wallet(user, currency)))


@router.post("/users/{user}/{currency}/overdraft", status_code=204)
async def set_overdraft(bank: Bank, key: Key, user: Name, currency: Currency, body: schemas.Overdraft) -> None:
    await payments.set_overdraft(bank, key, user, currency, minor(body.limit, currency, at_least=0))


@router.get("/users/{user}/{currency}/activity")
async def get_activity(bank: Bank, user: Name, currency: Currency, page: str = "") -> schemas.Activity:
    """One line for each payment, the newest first. `page` takes the `next` of the last answer."""
    found = await bank.list_payments(payments.wallet(user, currency), limit=20, page_token=page)
    return schemas.Activity.of(found, currency)


@router.get("/users/{user}/{currency}/statements/{month}")
async def get_statement(
    bank: Bank, user: Name, currency: Currency, month: Month, timezone: ZoneInfo | None = None
) -> schemas.WalletStatement:
    statement = await bank.statement(payments.wallet(user, currency), month, timezone=timezone or UTC)
    return schemas.WalletStatement.of(statement)


@router.post("/top-ups", status_code=201)
async def top_up(bank: Bank, key: Key, body: schemas.Funds) -> Receipt:
    return Receipt.of(await payments.top_up(bank, key, body.user, body.currency, minor(body.amount, body.currency)))


@router.post("/withdrawals", status_code=201)
async def withdraw(bank: Bank, key: Key, body: schemas.Funds) -> Receipt:
    return Receipt.of(await payments.withdraw(bank, key, body.user, body.currency, minor(body.amount, body.currency)))


@router.post("/orders", status_code=201)
async def check_out(bank: Bank, key: Key, body: schemas.Purchase) -> Receipt:
    price = minor(body.price, body.currency)
    return Receipt.of(await payments.check_out(bank, key, body.buyer, body.seller, body.currency, price))


@router.post("/orders/{order_id}/refunds", status_code=201)
async def refund(bank: Bank, key: Key, order_id: Name, body: schemas.Part) -> Receipt:
    order = await payments.find_order(bank, order_id)
    amount = None if body.amount is None else minor(body.amount, order.legs[0].currency)
    return Receipt.of(await payments.refund(bank, key, order, amount))


@router.post("/authorisations", status_code=201)
async def authorise(bank: Bank, key: Key, body: schemas.Purchase) -> schemas.Authorisation:
    price = minor(body.price, body.currency)
    return schemas.Authorisation.of(await payments.authorise(bank, key, body.buyer, body.seller, body.currency, price))


@router.get("/authorisations/{authorisation_id}")
async def get_authorisation(bank: Bank, authorisation_id: Name) -> schemas.Authorisation:
    return schemas.Authorisation.of(await payments.find_authorisation(bank, authorisation_id))


@router.post("/authorisations/{authorisation_id}/capture", status_code=201)
async def capture(bank: Bank, key: Key, authorisation_id: Name, body: schemas.Part) -> Receipt:
    hold = await payments.find_authorisation(bank, authorisation_id)
    price = None if body.amount is None else minor(body.amount, hold.currency)
    return Receipt.of(await payments.capture(bank, key, hold, price))


@router.post("/authorisations/{authorisation_id}/cancel", status_code=204)
async def cancel(bank: Bank, key: Key, authorisation_id: Name) -> None:
    await payments.cancel(bank, key, await payments.find_authorisation(bank, authorisation_id))


@router.get("/reports/{month}")
async def get_report(request: Request, month: Month) -> list[schemas.Total]:
    reports: Reports = request.state.reports
    return [
        schemas.Total(currency=currency, kind=kind, amount=text(amount, currency), refunded=text(refunded, currency))
        for currency, kind, amount, refunded in await reports.totals(month)
    ]
