"""What uvicorn runs. BANK is a folder for an embedded bank, or the URL of a cluster."""

import os

from bankd.embedded import open_bank_async

from .api import create_app
from .reports import Reports

app = create_app(open_bank_async(os.environ.get("BANK", "my-bank")), Reports(os.environ.get("REPORTS", "reports.db")))
