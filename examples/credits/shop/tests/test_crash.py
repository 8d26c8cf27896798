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
from shop import ledger, outbox, services
from shop.models import Customer, Job, Message

def die_at_settlement(after_the_call):
    settle = ledger.settle_job
    def settle_job(*arguments):
        if after_the_call:
            settle(*arguments)
        os.kill(os.getpid(), signal.SIGKILL)
    ledger.settle_job = settle_job

def run_job(key):
    services.run_job(Customer(name="ann"), key, "to be or not to be")
"""
SET_UP = """
from django.core.management import call_command
call_command("migrate", verbosity=0)
ledger.create_bank()
ledger.set_up()
services.sign_up("ann")
"""
REPORT = "print(sum(job.cost for job in Job.objects.all()), Message.objects.exclude(state='done').count())"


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
        killed = self.run_process(f"{SET_UP}\ndie_at_settlement(after_the_call=False); run_job('j1')")
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        self.assertEqual(self.earned_and_reserved(), (0, 1_50))

        killed = self.run_process("die_at_settlement(after_the_call=True); outbox.deliver()")
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        self.assertEqual(self.earned_and_reserved(), (1_00, 0))

        recovered = self.run_process(f"{REPORT}\noutbox.deliver()\n{REPORT}")
        self.assertEqual(recovered.stdout.splitlines(), ["100 1", "100 0"])
        self.assertEqual(self.earned_and_reserved(), (1_00, 0))
