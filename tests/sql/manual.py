"""The programs of the outbox's guide, and the steps of its repair."""

from tests import ROOT
from tests.project.manual.examples import python_of

GUIDE, DJANGO_GUIDE = (ROOT / "docs/guide/database.md").read_text().split("\n## Django\n")
GUIDE += (ROOT / "docs/reference/outbox.md").read_text()
REPAIR = python_of((ROOT / "docs/operate/outbox.md").read_text().replace("\n   ", "\n"))
DATABASES = 'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}'
MODELS = """
from django.db import models

class Order(models.Model):
    id = models.TextField(primary_key=True)
    state = models.TextField()
"""


def write_project(folder):
    """Write the guide's Django project, without a bank."""
    settings, ledger = map(python_of, DJANGO_GUIDE.split("`shop.ledger`"))
    (folder / "shop").mkdir()
    (folder / "settings.py").write_text(f"{settings}{DATABASES}\nROOT_URLCONF = 'urls'")
    (folder / "urls.py").write_text("from shop.ledger import buy\nurlpatterns = []")
    (folder / "shop/__init__.py").touch()
    (folder / "shop/models.py").write_text(MODELS)
    (folder / "shop/ledger.py").write_text(ledger)
