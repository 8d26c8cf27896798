"""The shop with FastAPI. Each request has a session from `Depends`."""

from typing import Annotated

import httpx2
import sqlalchemy as sa
from fastapi import Depends, FastAPI, Response
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from bankd import errors
from bankd.sql.sqlalchemy import AsyncOutbox
from tests.sql.apps import Awaited
from tests.sql.shops import OutOfStock, Shop, payment, payout


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[str] = mapped_column(primary_key=True)


class Delivery(Base):
    __tablename__ = "deliveries"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[str]


def open_shop(app, release):
    web, outbox = FastAPI(), AsyncOutbox(lambda: app.client, app.sessions, name="shop")

    @outbox.on_done("order")
    async def deliver(session, tx, order_id):
        await session.merge(Order(id=order_id))
        session.add(Delivery(order_id=order_id))
        await outbox.add(session, payout())

    if release == 2:

        @outbox.on_refused("order")
        async def drop(session, error, order_id):
            await session.execute(sa.delete(Order).filter_by(id=order_id))

    async def get_session():
        async with app.sessions() as session:
            yield session

    @web.post("/{order_id}/{buyer}/{ending}")
    async def buy(order_id: str, buyer: str, ending: str, of_request: Annotated[AsyncSession, Depends(get_session)]):
        await of_request.execute(sa.select(1))  # The request holds a connection, as after reading its user.
        async with outbox.begin(f"order:{order_id}") as session:
            if await outbox.add(session, **payment(order_id, buyer)):
                session.add(Order(id=order_id))
            if ending == "fail":
                raise OutOfStock
        if ending == "send":
            await outbox.send(f"order:{order_id}")

    web.add_exception_handler(OutOfStock, lambda request, error: Response(status_code=409))
    web.add_exception_handler(errors.TransferRefused, lambda request, error: Response(status_code=402))

    async def post(*path):
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(web), base_url="http://localhost") as client:
            return (await client.post("/" + "/".join(path))).status_code

    return Shop(Awaited(app.portal, outbox), lambda *path: app.portal.call(post, *path))
