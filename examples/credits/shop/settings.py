"""Django's settings, and two of our own. The environment can change where the data is, and the secret."""

import os
from pathlib import Path

DATA = Path(os.environ.get("DATA", "data"))
BANK = os.environ.get("BANK", str(DATA / "bank"))  # a folder, or the URL of a cluster
WEBHOOK_SECRET = os.environ.get("WEBHOOK_SECRET", "only-for-trying")

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": DATA / "shop.db",
        # Several processes write. A transaction that takes the lock at its start waits for it, and does not fail.
        "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 20},
    }
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["bankd.sql.django", "shop"]
BANKD_OUTBOX = "shop.ledger.outbox"
MIDDLEWARE = ["django.middleware.common.CommonMiddleware", "shop.views.ErrorsAsJson"]
ROOT_URLCONF = "shop.urls"
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
DATA_UPLOAD_MAX_MEMORY_SIZE = 1_000_000
TIME_ZONE = "UTC"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["stderr"], "level": "WARNING"},
}
