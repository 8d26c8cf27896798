"""Create the tables and the bank, with two players and a sword. Each player's token is the player's name."""

import sqlalchemy as sa
from sqlalchemy.orm import Session

from bankd import open_bank

from .models import BANK, DATABASE_URL, ENGINE_OPTIONS, Base, Item, Player

engine = sa.create_engine(DATABASE_URL, **ENGINE_OPTIONS)
Base.metadata.create_all(engine)
with open_bank(BANK, shared=True) as bank, Session(engine) as session, session.begin():
    for name in ("ann", "bob"):
        bank.create_account(name, initial_balance=100, tx_id=f"open:{name}")
        session.merge(Player(token=name, account=name))
    if session.get(Item, "sword") is None:
        session.add(Item(id="sword", owner="ann"))
