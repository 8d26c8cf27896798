"""What the shop does for its customers, in the database and in the bank. Each function is safe to repeat."""

from datetime import datetime, timedelta

from django.db import transaction
from django.utils import timezone

from bankd.client import Transaction

from . import ledger
from .ledger import outbox
from .models import Customer, Job, Reminder

WELCOME_LIFETIME = timedelta(days=14)
NOTICE_PERIOD = timedelta(days=30)
REMINDER_PERIOD = timedelta(days=7)
PRICE_PER_WORD = 25


class Conflict(Exception):
    """The request cannot be carried out under its key."""


def sign_up(name: str) -> None:
    with transaction.atomic():
        _, is_new = Customer.objects.get_or_create(name=name)
        if is_new:
            ledger.open_customer(f"sign-up:{name}", name, timezone.now() + WELCOME_LIFETIME)
    outbox.flush(name)  # If the bank is down, the background process sends the entry later.


def record_payment(customer: Customer, payment: str, amount: int, refund: str = "", refunded: int = 0) -> None:
    """Record what the provider reports: a payment, or a payment and one of its refunds.

    The ids in the bank are made from the provider's ids, so an event that comes twice counts once. A refund describes
    its payment, too. So if the refund comes first, both are booked, and the payment's own event changes nothing.
    """
    purchase = f"purchase:{payment}"
    with transaction.atomic():
        ledger.add_purchase(purchase, customer.name, amount)
        if refund:
            ledger.take_purchase_back(f"purchase-refund:{refund}", customer.name, purchase, refunded)
    outbox.flush(customer.name)


def run_job(customer: Customer, key: str, text: str) -> Job:
    """Reserve the most that the job can cost, do the work, and charge what it did cost."""
    job, _ = Job.objects.get_or_create(id=f"job:{customer.name}:{key}", defaults={"text": text})
    if job.text != text:
        raise Conflict(f"the key {key} was used for another text")
    if job.result is None:
        if timezone.now() - job.started > ledger.RESERVATION_LIFETIME / 2:
            raise Conflict(f"the job {key} was not done, and is too old to be resumed; use a new key")
        if not outbox.has(job.id):  # A retry keeps its first reservation, even if the price has changed.
            ledger.reserve_for_job(job.id, customer.name, len(text.split()) * PRICE_PER_WORD)
        outbox.send(job.id)  # This raises the bank's refusal, so no work is done without credit.
        try:
            result = remove_repeated_words(text)
        except Exception:
            _end_job(customer, job, "")  # An empty result costs nothing, so the whole reservation is released.
            raise
        _end_job(customer, job, result)
        job.refresh_from_db()
    return job


def remove_repeated_words(text: str) -> str:
    """Stand in for real work, whose cost is known only afterwards. The customer pays for each word of the result."""
    return " ".join(dict.fromkeys(text.split()))


def _end_job(customer: Customer, job: Job, result: str) -> None:
    cost = len(result.split()) * PRICE_PER_WORD
    with transaction.atomic():
        # If a retry runs at the same time, only the first result counts.
        if Job.objects.filter(id=job.id, result=None).update(result=result, cost=cost):
            ledger.settle_job(f"{job.id}:settled", customer.name, job.id, cost)
    outbox.flush(customer.name)


def refund_job(customer: Customer, key: str, job_key: str, amount: int) -> Transaction:
    """Give a part of a job's cost back."""
    tx_id = f"refund:{customer.name}:{key}"
    ledger.refund_job(tx_id, customer.name, f"job:{customer.name}:{job_key}:settled", amount)
    return outbox.send(tx_id)


def next_notice(customer: Customer, now: datetime) -> str | None:
    """Say how much of a customer's credit ends next, if that is soon."""
    ending = ledger.credit_ending(now + NOTICE_PERIOD, customer.name)
    if not ending:
        return None
    (_, end), amount = min(ending.items())
    return _notice(amount, end)


def remind(now: datetime) -> None:
    """Save a reminder for all credit that ends soon. Its id makes sure that a later run saves no second one."""
    for (customer, end), amount in ledger.credit_ending(now + REMINDER_PERIOD).items():
        mail = {"customer": customer, "text": _notice(amount, end)}
        Reminder.objects.get_or_create(id=f"{customer}:{end.isoformat()}", defaults=mail)


def _notice(amount: int, end: datetime) -> str:
    last_day = end - timedelta(days=1)  # the last day on which the credit lasts until midnight
    return f"{amount // 100}.{amount % 100:02} of your credit end on {last_day.day} {last_day:%B}"
