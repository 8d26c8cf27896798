"""The shop with Flask-SQLAlchemy. All its code uses `db.session`."""

import sqlalchemy as sa
from flask import Flask
from flask_sqlalchemy import SQLAlchemy

from bankd import errors
from bankd.sql.sqlalchemy import Outbox
from tests.sql.shops import OutOfStock, Shop, payment, payout


def open_shop(app, release):
    web = Flask(__name__)
    web.config["SQLALCHEMY_DATABASE_URI"] = app.url
    db = SQLAlchemy(web)
    outbox = Outbox(lambda: app.client, db.session, name="shop")

    class Order(db.Model):
        __tablename__ = "orders"
        id = db.Column(db.Text, primary_key=True)

    class Delivery(db.Model):
        __tablename__ = "deliveries"
        id = db.Column(db.Integer, primary_key=True)
        order_id = db.Column(db.Text)

    @outbox.on_done("order")
    def deliver(session, tx, order_id):
        db.session.merge(Order(id=order_id))
        db.session.add(Delivery(order_id=order_id))
        outbox.add(db.session, payout())

    if release == 2:

        @outbox.on_refused("order")
        def drop(session, error, order_id):
            Order.query.filter_by(id=order_id).delete()

    @web.post("/<order_id>/<buyer>/<ending>")
    def buy(order_id, buyer, ending):
        db.session.execute(sa.select(1))  # The request holds a connection, as after reading its user.
        with outbox.begin(f"order:{order_id}"):
            if outbox.add(db.session, **payment(order_id, buyer)):
                db.session.add(Order(id=order_id))
            if ending == "fail":
                raise OutOfStock
        if ending == "send":
            outbox.send(f"order:{order_id}")
        return ""

    web.register_error_handler(OutOfStock, lambda error: ("", 409))
    web.register_error_handler(errors.TransferRefused, lambda error: ("", 402))

    class InContext:
        """Calls the outbox as a command of Flask does."""

        def __getattr__(self, name):
            def call(*args, **kwargs):
                with web.app_context():
                    return getattr(outbox, name)(*args, **kwargs)

            return call

    with web.app_context():
        app.callback(db.engine.dispose)
    return Shop(InContext(), lambda *path: web.test_client().post("/" + "/".join(path)).status_code)
