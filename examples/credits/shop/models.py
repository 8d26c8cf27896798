"""What the shop keeps in its own database. No table has a balance: only the bank knows how much credit is left."""

from django.db import models


class Customer(models.Model):
    name = models.SlugField(primary_key=True)


class Job(models.Model):
    id = models.CharField(primary_key=True, max_length=100)  # "job:CUSTOMER:KEY", also the id of its reservation
    text = models.TextField()
    started = models.DateTimeField(auto_now_add=True)
    result = models.TextField(null=True)  # None until the job has ended
    cost = models.BigIntegerField(null=True)


class Message(models.Model):
    """A row of the outbox: a call of the bank that must be made, because the database has promised it."""

    class State(models.TextChoices):
        PENDING = "pending"
        DONE = "done"
        REFUSED = "refused"

    tx_id = models.CharField(unique=True, max_length=120)
    function = models.CharField(max_length=40)  # its name in ledger.py
    arguments = models.JSONField()
    state = models.CharField(choices=State, default=State.PENDING, max_length=10, db_index=True)
    error = models.TextField(blank=True)
