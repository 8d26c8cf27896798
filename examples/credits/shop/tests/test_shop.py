"""The shop through its routes, on a bank in memory whose clock stands still until a test moves it."""

import hmac
import json
import logging
from datetime import date, timedelta
from unittest import mock

from django.apps import apps
from django.conf import settings
from django.test import TestCase
from django.utils import timezone

from bankd.books import Chart, balance_sheet
from bankd.testing import open_faulty_bank
from shop import ledger, services
from shop.ledger import outbox
from shop.models import Customer, Job, Reminder

PAYMENT = {"type": "payment.succeeded", "customer": "ann", "payment": "p1", "amount": 30_00}
REFUND = {**PAYMENT, "type": "payment.refunded", "refund": "r1", "refunded": 10_00}


def words(cost):
    """Return a text whose job costs so much."""
    return " ".join(map(str, range(cost // services.PRICE_PER_WORD)))


class ShopTest(TestCase):
    def setUp(self):
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)
        self.bank = self.enterContext(open_faulty_bank(start=timezone.now(), seed=1))
        self.enterContext(mock.patch.object(ledger, "bank", lambda: self.bank))
        ledger.set_up()
        self.post("/customers", name="ann")

    def post(self, path, **body):
        return self.client.post(path, body, "application/json")

    def send_event(self, event, secret=settings.WEBHOOK_SECRET):
        body = json.dumps(event).encode()
        signature = hmac.new(secret.encode(), body, "sha256").hexdigest()
        return self.client.post("/webhook", body, "application/json", headers={"Signature": signature})

    def job(self, key, text):
        return self.post("/customers/ann/jobs", key=key, text=text)

    def refund(self, key, job, amount):
        return self.post("/customers/ann/refunds", key=key, job=job, amount=amount)

    def assert_credit(self, welcome, paid):
        self.assertEqual(self.client.get("/customers/ann").json(), {"welcome": welcome, "paid": paid})

    def assert_refused(self, answer, reason):
        self.assertEqual((answer.status_code, answer.json()["reason"]), (402, reason))


class Webhook(ShopTest):
    def test_payment_that_is_reported_twice_counts_once(self):
        for _ in range(2):
            self.assertEqual(self.send_event(PAYMENT).status_code, 200)
        self.assert_credit(welcome=5_00, paid=30_00)

    def test_refund_may_come_before_its_payment(self):
        for event in (REFUND, PAYMENT, REFUND):
            self.send_event(event)
            self.assert_credit(welcome=5_00, paid=20_00)

    def test_refund_of_spent_credit_becomes_a_debt(self):
        self.send_event(PAYMENT)
        self.job("j1", words(8_00))
        self.send_event({**REFUND, "refunded": 30_00})
        self.assertEqual(self.bank.get_balance("credit:ann:paid").balance, -3_00)

    def test_event_with_a_wrong_signature_is_refused(self):
        self.assertEqual(self.send_event(PAYMENT, secret="guessed").status_code, 403)
        self.assert_credit(welcome=5_00, paid=0)


class Jobs(ShopTest):
    def setUp(self):
        super().setUp()
        self.send_event(PAYMENT)

    def test_welcome_grant_is_spent_first(self):
        self.job("j1", words(7_00))
        self.assert_credit(welcome=0, paid=28_00)

    def test_job_pays_for_its_result_and_releases_the_rest(self):
        self.assertEqual(self.job("j1", "to be or not to be").json(), {"result": "to be or not", "cost": 1_00})
        self.assert_credit(welcome=4_00, paid=30_00)

    def test_job_that_fails_costs_nothing(self):
        with mock.patch.object(services, "remove_repeated_words", side_effect=OSError), self.assertRaises(OSError):
            self.job("j1", words(7_00))
        self.assert_credit(welcome=5_00, paid=30_00)

    def test_retry_after_a_lost_answer_pays_once_although_the_grant_has_ended(self):
        self.bank.clock.advance(services.WELCOME_LIFETIME - timedelta(minutes=10))
        self.bank.faults.lose_answer()
        self.assertEqual(self.job("j1", words(7_00)).status_code, 503)
        self.bank.clock.advance(timedelta(minutes=20))
        self.assertEqual(self.job("j1", words(7_00)).status_code, 200)
        self.assert_credit(welcome=0, paid=28_00)

    def test_job_is_not_resumed_when_its_reservation_may_have_expired(self):
        self.bank.faults.lose_answer()
        self.job("j1", words(7_00))
        Job.objects.update(started=timezone.now() - ledger.RESERVATION_LIFETIME)
        self.bank.clock.advance(ledger.RESERVATION_LIFETIME + timedelta(minutes=1))
        self.assertEqual(self.job("j1", words(7_00)).status_code, 409)
        self.assert_credit(welcome=5_00, paid=30_00)

    def test_key_belongs_to_one_text(self):
        self.job("j1", "one")
        self.assertEqual(self.job("j1", "two").status_code, 409)

    def test_daily_cap_counts_all_credit_together_and_starts_again(self):
        self.job("j1", words(ledger.DAILY_CAP))
        self.assert_refused(self.job("j2", "more"), "VELOCITY_EXCEEDED")
        self.bank.clock.advance(timedelta(days=1))
        self.assertEqual(self.job("j3", "more").status_code, 200)

    def test_refund_returns_paid_credit_first_and_never_more_than_the_cost(self):
        self.job("j1", words(7_00))
        for _ in range(2):
            self.assertEqual(self.refund("r1", "j1", 3_00).json(), {"paid": 2_00, "welcome": 1_00})
        self.assert_refused(self.refund("r2", "j1", 4_01), "INVALID_REVERSAL")
        self.assert_credit(welcome=1_00, paid=30_00)

    def test_requests_that_are_repeated_after_a_restore_of_the_database_pay_nothing_twice(self):
        self.job("j1", words(7_00))
        self.refund("r1", "j1", 3_00)
        for model in (Customer, Job, *apps.get_app_config("bankd").get_models()):
            model.objects.all().delete()
        self.assertTrue(outbox.repair().ok)
        services.sign_up("ann")
        self.assertEqual(self.send_event(PAYMENT).status_code, 200)
        self.assertEqual(self.job("j1", words(7_00)).json()["cost"], 7_00)
        self.assertEqual(self.refund("r1", "j1", 3_00).json(), {"paid": 2_00, "welcome": 1_00})
        self.assert_credit(welcome=1_00, paid=30_00)

    def test_activity_has_one_line_for_a_job_that_two_accounts_paid(self):
        self.job("j1", words(7_00))
        rows = self.client.get("/customers/ann/activity").json()["activity"]
        self.assertEqual(
            [(row["what"], row["state"], row["amount"]) for row in rows],
            [
                ("job", "paid", -7_00),
                ("purchase", "paid", 30_00),
                ("welcome grant", "paid", 5_00),
            ],
        )

    def test_chart_has_a_class_for_every_account(self):
        self.job("j1", words(7_00))
        sheet = balance_sheet(self.bank, Chart.load("chart.toml"), f"{self.bank.clock.now:%Y-%m}")
        self.assertEqual([sheet.total(name) for name in ("Assets", "Liabilities", "Equity")], [30_00, 28_00, 2_00])


class Grant(ShopTest):
    def test_signing_up_again_grants_nothing(self):
        self.post("/customers", name="ann")
        self.assert_credit(welcome=5_00, paid=0)

    def test_ended_grant_cannot_be_spent_although_no_sweep_has_run(self):
        self.bank.clock.advance(services.WELCOME_LIFETIME + timedelta(minutes=1))
        self.assert_refused(self.job("j1", "word"), "INSUFFICIENT_FUNDS")
        self.assert_credit(welcome=0, paid=0)

    def test_sweep_takes_an_ended_grant_once_and_leaves_what_a_job_has_reserved(self):
        self.bank.clock.advance(services.WELCOME_LIFETIME - timedelta(minutes=10))
        ledger.reserve_for_job("job:ann:slow", "ann", 2_00)
        outbox.flush()
        self.assertEqual(ledger.sweep_ended_grants(self.bank.clock.now), 0)
        self.bank.clock.advance(timedelta(minutes=20))
        self.assertEqual([ledger.sweep_ended_grants(self.bank.clock.now) for _ in range(2)], [3_00, 0])
        ledger.settle_job("job:ann:slow:settled", "ann", "job:ann:slow", 2_00)
        outbox.flush()
        self.assertEqual(self.bank.get_balance("credit:ann:welcome").balance, 0)

    def test_sweep_with_an_old_reading_takes_nothing(self):
        self.bank.clock.advance(services.WELCOME_LIFETIME + timedelta(minutes=1))
        reading = list(ledger.credit_of("ann"))
        ledger.sweep_ended_grants(self.bank.clock.now)
        with mock.patch.object(self.bank, "iter_accounts", return_value=reading):
            self.assertEqual(ledger.sweep_ended_grants(self.bank.clock.now), 0)

    def test_sweep_leaves_a_grant_whose_end_was_moved_after_the_reading(self):
        self.bank.clock.advance(services.WELCOME_LIFETIME + timedelta(minutes=1))
        reading = list(ledger.credit_of("ann"))
        self.bank.update_account("credit:ann:welcome", spend_until=self.bank.clock.now + timedelta(days=1))
        with mock.patch.object(self.bank, "iter_accounts", return_value=reading):
            self.assertEqual(ledger.sweep_ended_grants(self.bank.clock.now), 0)

    def test_notice_has_what_is_left_of_the_grant_and_its_last_day(self):
        self.job("j1", words(1_00))
        self.assertIn("4.00 of your credit end on ", self.client.get("/customers/ann/notice").json()["notice"])
        self.bank.update_account("credit:ann:welcome", spend_until=date(2100, 2, 1))
        self.assertEqual(self.client.get("/customers/ann/notice").json(), {"notice": None})
        self.bank.clock.set(date(2100, 1, 10))
        notice = services.next_notice(Customer("ann"), self.bank.clock.now)
        self.assertEqual(notice, "4.00 of your credit end on 31 January")

    def test_customer_is_reminded_once_in_the_last_week(self):
        counts = []
        for days in (6, 2, 1, 9):
            self.bank.clock.advance(timedelta(days=days))
            services.remind(self.bank.clock.now)
            counts.append(Reminder.objects.filter(customer="ann", text__startswith="5.00 of").count())
        self.assertEqual(counts, [0, 1, 1, 1])


class Outbox(ShopTest):
    def test_purchase_waits_while_the_bank_is_down(self):
        self.bank.faults.lose_quorum()
        self.assertEqual(self.send_event(REFUND).status_code, 200)
        self.assert_credit(welcome=5_00, paid=0)
        self.assertTrue(outbox.flush())
        self.assert_credit(welcome=5_00, paid=20_00)

    def test_refused_entry_is_logged_and_stops_no_other(self):
        logging.disable(logging.NOTSET)
        with self.assertLogs("shop", "ERROR") as logs:
            self.send_event({**REFUND, "refunded": 30_01})
        self.assertIn("the bank refused purchase-refund:r1", logs.output[0])
        self.send_event({**PAYMENT, "payment": "p2"})
        self.assert_credit(welcome=5_00, paid=60_00)


class BadRequests(ShopTest):
    def test_each_is_answered_with_its_cause(self):
        for answer, status, cause in [
            (self.post("/customers", name="ann:paid"), 400, "name"),
            (self.client.post("/customers", "{", "application/json"), 400, "not JSON"),
            (self.post("/customers/ann/jobs", key="j1", text="half an emoji: \ud83d"), 400, "surrogate"),
            (self.client.post("/customers", {"name": "bob"}), 400, "Content-Type"),
            (self.client.get("/customers/bob"), 404, "Customer"),
            (self.refund("r1", "unknown", 1), 404, "unknown"),
        ]:
            with self.subTest(cause):
                self.assertEqual(answer.status_code, status)
                self.assertIn(cause, answer.json()["error"])
