"""What uvicorn runs. BANK is a folder for an embedded bank, or the URL of a cluster."""

import os

from bankd import open_bank_async

from .api import create_app
from .reports import Reports

# Only the default folder becomes a new bank, so a wrong BANK is an error.
bank = open_bank_async(os.environ.get("BANK", "my-bank"), create="BANK" not in os.environ)
app = create_app(bank, Reports(bank, os.environ.get("REPORTS", "reports.db")))
