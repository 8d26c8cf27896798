"""Real processes die by SIGKILL between the shop's database and the bank. Each job is still charged exactly once."""

import os
import signal
import subprocess
import sys
import tempfile
from unittest import TestCase

from bankd import open_bank

BEGINNING = """
import os, signal
from shop import ledger, services
from shop.ledger import outbox
from shop.models import Customer

def die(*arguments):
    os.kill(os.getpid(), signal.SIGKILL)

def run_job():
    return services.run_job(Customer(name="ann"), "j1", "to be or not to be")
"""
SET_UP = """
from django.core.management import call_command
call_command("migrate", verbosity=0)
ledger.create_bank()
ledger.set_up()
services.sign_up("ann")
"""


class Crash(TestCase):
    def setUp(self):
        self.data = self.enterContext(tempfile.TemporaryDirectory())

    def run_process(self, code):
        command = [sys.executable, "manage.py", "shell", "--verbosity", "0", "--command", BEGINNING + code]
        environ = {**os.environ, "DATA": self.data, "BANK": f"{self.data}/bank"}
        return subprocess.run(command, env=environ, stdout=subprocess.PIPE, text=True, timeout=60)

    def earned_and_reserved(self):
        with open_bank(f"{self.data}/bank", shared=True) as bank:
            usage = bank.get_balance("usage:ann")
        return usage.balance, usage.incoming

    def test_database_and_bank_agree_after_a_kill_before_the_call_and_one_after_it(self):
        killed = self.run_process(f"{SET_UP}\noutbox.flush = die; run_job()")
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        self.assertEqual(self.earned_and_reserved(), (0, 1_50))

        killed = self.run_process("outbox.on_done('owed')(die); outbox.flush()")
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        self.assertEqual(self.earned_and_reserved(), (1_00, 0))

        recovered = self.run_process("print(outbox.flush(), run_job().cost, outbox.check())")
        self.assertEqual(recovered.stdout, "True 100 the database and the bank agree\n")
        self.assertEqual(self.earned_and_reserved(), (1_00, 0))
