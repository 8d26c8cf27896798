"""The shop with Django. Each request is in a transaction of a second database, as with ATOMIC_REQUESTS there."""

import pytest
from django.apps.registry import Apps
from django.db import connections, models, transaction
from django.http import HttpResponse
from django.test import RequestFactory

from bankd import errors
from bankd.sql.django import Outbox
from tests.sql.apps import DjangoApp
from tests.sql.shops import OutOfStock, Shop, payment, payout


def open_shop(app, release):
    other = app.enter_context(DjangoApp(app.url.set(database="postgres"))).alias
    outbox, registry = Outbox(lambda: app.client, name="shop", using=app.alias), Apps()

    class Order(models.Model):
        id = models.TextField(primary_key=True)

        class Meta:
            apps, app_label, db_table = registry, "shop", "orders"

    class Delivery(models.Model):
        id = models.AutoField(primary_key=True)
        order_id = models.TextField()

        class Meta:
            apps, app_label, db_table = registry, "shop", "deliveries"

    orders, deliveries = Order.objects.db_manager(app.alias), Delivery.objects.db_manager(app.alias)

    @outbox.on_done("order")
    def deliver(tx, order_id):
        orders.get_or_create(id=order_id)
        deliveries.create(order_id=order_id)
        outbox.add(payout())

    if release == 2:

        @outbox.on_refused("order")
        def drop(error, order_id):
            orders.filter(id=order_id).delete()

    @transaction.atomic(other)
    def buy(request, order_id, buyer, ending):
        connections[other].cursor().execute("SELECT 1")
        with pytest.raises(RuntimeError, match="atomic block is that of the database"):
            outbox.add(**payment(order_id, buyer))
        try:
            with outbox.begin(f"order:{order_id}"):
                if outbox.add(**payment(order_id, buyer)):
                    orders.create(id=order_id)
                if ending == "fail":
                    raise OutOfStock
            if ending == "send":
                outbox.send(f"order:{order_id}")
        except OutOfStock:
            return HttpResponse(status=409)
        except errors.TransferRefused:
            return HttpResponse(status=402)
        return HttpResponse()

    return Shop(outbox, lambda *path: buy(RequestFactory().post("/"), *path).status_code)
