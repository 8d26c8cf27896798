"""Create the tables of the outbox and the mirror."""

from django.db import migrations, models

from bankd.sql.core.database import check_dialect


def check_database(apps, schema_editor):
    check_dialect(schema_editor.connection.vendor)


class Migration(migrations.Migration):
    initial = True

    dependencies = []

    operations = [
        migrations.RunPython(check_database, migrations.RunPython.noop),
        migrations.CreateModel(
            name="Checkpoint",
            fields=[
                ("name", models.TextField(primary_key=True, serialize=False)),
                ("value", models.TextField()),
            ],
            options={
                "db_table": "bankd_checkpoints",
                "default_permissions": (),
            },
        ),
        migrations.CreateModel(
            name="Key",
            fields=[
                ("key", models.TextField(primary_key=True, serialize=False)),
                ("used_ns", models.BigIntegerField()),
            ],
            options={
                "db_table": "bankd_keys",
                "default_permissions": (),
            },
        ),
        migrations.CreateModel(
            name="Balance",
            fields=[
                ("account", models.TextField(primary_key=True, serialize=False)),
                ("currency", models.TextField()),
                ("balance", models.BigIntegerField()),
            ],
            options={
                "db_table": "bankd_balances",
                "default_permissions": ("view",),
                "indexes": [models.Index(fields=["balance"], name="bankd_balances_balance")],
            },
        ),
        migrations.CreateModel(
            name="Entry",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("tx_id", models.TextField()),
                ("format", models.IntegerField()),
                ("state", models.TextField()),
                ("request", models.TextField()),
                ("handler", models.TextField()),
                ("data", models.TextField()),
                ("keys", models.TextField()),
                ("digest", models.TextField()),
                ("outcome", models.TextField()),
                ("added_ns", models.BigIntegerField()),
                ("ended_ns", models.BigIntegerField()),
                ("bank_index", models.BigIntegerField()),
                ("bank_ns", models.BigIntegerField()),
            ],
            options={
                "db_table": "bankd_outbox",
                "default_permissions": (),
                "indexes": [models.Index(fields=["state", "bank_index", "id"], name="bankd_outbox_state")],
                "constraints": [models.UniqueConstraint(fields=("tx_id",), name="bankd_outbox_tx_id")],
            },
        ),
        migrations.CreateModel(
            name="Queued",
            fields=[
                (
                    "pk",
                    models.CompositePrimaryKey(
                        "entry", "key", blank=True, editable=False, primary_key=True, serialize=False
                    ),
                ),
                ("entry", models.BigIntegerField()),
                ("key", models.TextField()),
            ],
            options={
                "db_table": "bankd_queue",
                "default_permissions": (),
                "indexes": [models.Index(fields=["key", "entry"], name="bankd_queue_key")],
            },
        ),
        migrations.CreateModel(
            name="Transfer",
            fields=[
                ("number", models.BigIntegerField(primary_key=True, serialize=False)),
                ("id", models.TextField()),
                ("tx_id", models.TextField()),
                ("bank_index", models.BigIntegerField()),
                ("time", models.DateTimeField()),
                ("source", models.TextField()),
                ("target", models.TextField()),
                ("amount", models.BigIntegerField()),
                ("currency", models.TextField()),
                ("memo", models.TextField()),
                ("reference", models.TextField()),
                ("reverses", models.TextField()),
            ],
            options={
                "db_table": "bankd_transfers",
                "default_permissions": ("view",),
                "indexes": [
                    models.Index(fields=["tx_id"], name="bankd_transfers_tx_id"),
                    models.Index(fields=["time"], name="bankd_transfers_time"),
                    models.Index(fields=["source", "number"], name="bankd_transfers_source"),
                    models.Index(fields=["target", "number"], name="bankd_transfers_target"),
                ],
            },
        ),
    ]
