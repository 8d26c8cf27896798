"""Define the tables for Django.

Applications may read `Balance` and `Transfer`, which the mirror copies from the bank. The other models exist only for
the migrations. The outbox uses their tables through raw SQL, and sql/core/entries.py explains the columns.
"""

from django.db import models

__all__ = ["Balance", "Transfer"]


class Balance(models.Model):
    """The balance of an account, in minor units."""

    account = models.TextField(primary_key=True)
    currency = models.TextField()
    balance = models.BigIntegerField()

    class Meta:
        db_table = "bankd_balances"
        default_permissions = ("view",)
        indexes = (models.Index(name="bankd_balances_balance", fields=["balance"]),)


class Transfer(models.Model):
    """A transfer or a capture that has moved money. `number` gives the order of the bank's log."""

    number = models.BigIntegerField(primary_key=True)
    id = models.TextField()
    tx_id = models.TextField()
    bank_index = models.BigIntegerField()
    time = models.DateTimeField()
    source = models.TextField()
    target = models.TextField()
    amount = models.BigIntegerField()
    currency = models.TextField()
    memo = models.TextField()
    reference = models.TextField()
    reverses = models.TextField()

    class Meta:
        db_table = "bankd_transfers"
        default_permissions = ("view",)
        indexes = (
            models.Index(name="bankd_transfers_tx_id", fields=["tx_id"]),
            models.Index(name="bankd_transfers_time", fields=["time"]),
            models.Index(name="bankd_transfers_source", fields=["source", "number"]),
            models.Index(name="bankd_transfers_target", fields=["target", "number"]),
        )


class Entry(models.Model):
    """A payment in the outbox, with its outcome."""

    id = models.BigAutoField(primary_key=True)
    tx_id = models.TextField()
    format = models.IntegerField()
    state = models.TextField()
    request = models.TextField()
    handler = models.TextField()
    data = models.TextField()
    keys = models.TextField()
    digest = models.TextField()
    outcome = models.TextField()
    added_ns = models.BigIntegerField()
    ended_ns = models.BigIntegerField()
    bank_index = models.BigIntegerField()
    bank_ns = models.BigIntegerField()

    class Meta:
        db_table = "bankd_outbox"
        default_permissions = ()
        constraints = (models.UniqueConstraint(name="bankd_outbox_tx_id", fields=["tx_id"]),)
        indexes = (models.Index(name="bankd_outbox_state", fields=["state", "bank_index", "id"]),)


class Queued(models.Model):
    """One key of a pending entry. Entries that share a key are sent in order."""

    pk = models.CompositePrimaryKey("entry", "key")
    entry = models.BigIntegerField()
    key = models.TextField()

    class Meta:
        db_table = "bankd_queue"
        default_permissions = ()
        indexes = (models.Index(name="bankd_queue_key", fields=["key", "entry"]),)


class Key(models.Model):
    """A row that is locked to get exclusive use of a key."""

    key = models.TextField(primary_key=True)
    used_ns = models.BigIntegerField()

    class Meta:
        db_table = "bankd_keys"
        default_permissions = ()


class Checkpoint(models.Model):
    """A key-value pair, such as how far the mirror has read the bank."""

    name = models.TextField(primary_key=True)
    value = models.TextField()

    class Meta:
        db_table = "bankd_checkpoints"
        default_permissions = ()
