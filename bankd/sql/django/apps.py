"""Register the app. Its default label would be "django"."""

from django.apps import AppConfig


class BankdConfig(AppConfig):
    name = "bankd.sql.django"
    label = "bankd"
