"""The tables and the settings that both applications share."""

import os
from typing import Any

from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from bankd.sql.sqlalchemy import add_tables

BANK = os.environ["BANK"]  # a folder, or the URL of a cluster
DATABASE_URL = os.environ["DATABASE_URL"]  # postgresql+psycopg://...
ENGINE_OPTIONS: dict[str, Any] = {"connect_args": {"prepare_threshold": None}}  # PgBouncer before 1.21 needs this.
PRICE = 50


class Base(DeclarativeBase):
    pass


class Player(Base):
    __tablename__ = "players"
    token: Mapped[str] = mapped_column(primary_key=True)
    account: Mapped[str]
    visits: Mapped[int] = mapped_column(default=0)


class Item(Base):
    __tablename__ = "items"
    id: Mapped[str] = mapped_column(primary_key=True)
    owner: Mapped[str]


add_tables(Base.metadata)
