"""With `backup=`, a shop under a real web server loses nothing in a deploy that deletes its disk.

The store is MinIO. Customers pay and read throughout each stop, and the last restore must explain all that they saw.
"""

import os
import shutil
import time
from contextlib import ExitStack

import pytest

from tests.embedded.shop_servers import PAYMENTS, Instance, Shop, shopping
from tests.shipper.conftest import minio, on_s3, proxy, use_store  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults, pytest.mark.tools]

LATENCY_S = 0.03  # of each request to the store, so that an early answer would often precede its upload
DEPLOYS = int(os.environ.get("BANKD_DEPLOYS", "20"))


@pytest.fixture(params=["gunicorn", "uvicorn", "uwsgi"])
def shop(request, on_s3, proxy, use_store, tmp_path):  # noqa: F811
    with ExitStack() as stack:
        shop = Shop(request.param, on_s3, tmp_path, stack)
        use_store(proxy.environment)
        proxy.fault = lambda: time.sleep(LATENCY_S)
        yield shop


def serve_until(stop, shop, instance):
    """Stop an instance under load. Neither its customers nor its log may have seen a problem."""
    with shopping(instance, shop.books) as customers:
        customers.wait_for_payments(PAYMENTS)
        stop(instance)
    assert (customers.errors, instance.warnings()) == ([], [])


@pytest.mark.nightly
@pytest.mark.parametrize("count", [2, pytest.param(DEPLOYS, marks=pytest.mark.nightly)])
def test_deploys_under_load_lose_nothing_and_fail_no_call_of_the_instance_with_the_traffic(shop, count):
    deploys = shop.deploy_under_load(count)
    print("the longest pause of each deploy, in seconds:", *(f"{deploy.pause_s:.1f}" for deploy in deploys))
    assert [(deploy.errors, deploy.warnings) for deploy in deploys] == [([], [])] * count
    shop.assert_nothing_is_lost()


@pytest.mark.nightly
def test_starts_after_a_terminated_or_killed_server_lose_nothing(shop):
    for stop in (Instance.terminate, Instance.close, Instance.terminate):
        serve_until(stop, shop, instance := shop.start_instance())
        shutil.rmtree(instance.disk)
    shop.assert_nothing_is_lost()


@pytest.mark.nightly
def test_killed_hosts_and_shippers_lose_nothing(shop):
    for roles in (["host", "shipper"], ["shipper", "host"]):
        instance = shop.start_instance()
        with shopping(instance, shop.books) as customers:
            for role in roles:
                customers.wait_for_payments(PAYMENTS)
                instance.kill_worker(role)
            customers.wait_for_payments(1)
            instance.close()
        assert (customers.errors, instance.warnings()) == ([], [])
        shutil.rmtree(instance.disk)
    shop.assert_nothing_is_lost()


@pytest.mark.nightly
def test_rollback_to_the_disk_of_a_killed_server_loses_nothing(shop):
    serve_until(Instance.close, shop, old := shop.start_instance())
    serve_until(Instance.terminate, shop, shop.start_instance())
    old.start()
    serve_until(Instance.close, shop, old)
    shop.assert_nothing_is_lost()


def assert_replaced(customers):
    """Wait for the first BANK_REPLACED. Writes that were under way may have an unknown outcome instead."""
    wait_until("the old instance is replaced", lambda: "BANK_REPLACED" in customers.errors)
    assert set(customers.errors) <= {"BANK_REPLACED", "OUTCOME_UNKNOWN"}


@pytest.mark.nightly
def test_of_two_busy_instances_the_new_one_goes_on_and_the_old_one_again_after_the_new_one_is_killed(shop):
    old = shop.start_instance()
    with shopping(old, shop.books) as customers:
        customers.wait_for_payments(PAYMENTS)
        new = shop.start_instance()
        with shopping(new, shop.books) as new_customers:
            assert_replaced(customers)
            new_customers.wait_for_payments(PAYMENTS)
            assert new_customers.errors == []
            new.close()
        customers.wait_for_payments(PAYMENTS)
        old.close()
    shop.assert_nothing_is_lost()
