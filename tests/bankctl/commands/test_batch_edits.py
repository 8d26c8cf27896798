"""A treasurer edits, sorts and saves her sheet at random, and her runs are killed. Each person is paid once.

The model is a list of payments and a sum for each person. It shares no code with bankctl.
"""

import time
from collections import Counter
from contextlib import suppress
from decimal import Decimal
from random import Random

import pytest

from bankctl.batch import tally
from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit
from tests.bankctl.harness import bankctl

PEOPLE = ("ann", "ben", "cem", "zoë")
AMOUNTS = (35_00, 180_50, 1250_00)  # so few that equal rows are common
MONTHS = ("nov", "dec")
SENDS = 6  # in a month


class Killed(BaseException):
    """The process has ended, and nothing in it could react."""


class Office:
    """Sends sheets, which are lists of (person, amount). With `has_ids`, a formula numbers them down a column."""

    def __init__(self, random, server, bank, monkeypatch, *, has_ids):
        self.random, self.server, self.bank, self.has_ids = random, server, bank, has_ids
        self.writes = 0  # that took effect in the last run
        self._moments_left = None
        for name in ("submit", "submit_many", "transfer_many"):
            monkeypatch.setattr(SyncBankClient, name, self._mortal(getattr(SyncBankClient, name)))

    def _mortal(self, write):
        def mortal(*arguments, **options):
            self._may_die()
            result = write(*arguments, **options)
            self.writes += 1
            self._may_die()
            return result

        return mortal

    def _may_die(self):
        if self._moments_left == 0:
            raise Killed
        self._moments_left = self._moments_left and self._moments_left - 1

    def send(self, sheet, name, *, killed_at=None, flags=("--allow-lookalikes",)):
        """Return the exit code, or None if the run was killed just before or after one of its writes."""
        self.writes, self._moments_left = 0, killed_at
        words = ["batch", "-", "--format", "csv", "--endpoints", self.server.address]
        with suppress(Killed):
            total = str(Decimal(sum(amount for _, amount in sheet)).scaleb(-2))
            stated = ["--batch-id", name, "--expect-total", total, *flags]
            return bankctl(*words, *stated, stdin=self._saved(sheet, name)).exit
        return None

    def _saved(self, sheet, name):
        separator, mark, group = self.random.choice([(",", ".", ""), (";", ",", "."), ("\t", ".", ",")])
        rows = [["from", "to", "amount", "tx_id"]]
        for number, (person, amount) in enumerate(sheet, 1):
            written = f"{amount // 100:_}{mark}{amount % 100:02}".replace("_", group)
            rows.append(["club", person, written, f"{name}-{number}"])
        columns = self.random.sample(range(3 + self.has_ids), 3 + self.has_ids)
        lines = [separator.join(row[column] for column in columns) for row in rows]
        return self.random.choice(["\n", "\r\n"]).join(lines).encode(self.random.choice(["utf-8-sig", "utf-16"]))

    def paid(self):
        return Counter({person: self.bank.get_balance(person).balance for person in PEOPLE})


@pytest.fixture
def office_of(server, monkeypatch):
    monkeypatch.setattr(tally, "CHUNK_ROWS", 2)
    server.bank.clock_ns = time.time_ns()
    with SyncBankClient(server.address) as bank:
        bank.submit([legs.open("club", floor=NO_FLOOR), *map(legs.open, PEOPLE)])
        yield lambda random, has_ids: Office(random, server, bank, monkeypatch, has_ids=has_ids)


def new_row(random):
    return random.choice(PEOPLE) + ("x" if random.random() < 0.15 else ""), random.choice(AMOUNTS)


def corrected(sheet):
    return [(person.removesuffix("x"), amount) for person, amount in sheet]


def edited(random, sheet):
    place = random.randrange(len(sheet))
    edits = [
        sheet,
        corrected(sheet),
        random.sample(sheet, len(sheet)),
        [*sheet[:place], new_row(random), *sheet[place:]],
        [*sheet[:place], new_row(random), *sheet[place + 1 :]],
        [*sheet[:place], *sheet[place + 1 :]] or sheet,
    ]
    return random.choices(edits, weights=[2, 3, 2, 1, 1, 1])[0]


def sums(sheet):
    total = Counter()
    for person, amount in sheet:
        total[person] += amount
    return total


def pay_a_month(office, sheet, month):
    """Send the sheet between edits, compare each run with the model, and return the list that was accepted."""
    random, before, accepted = office.random, office.paid(), None
    same = list if office.has_ids else sorted  # Sorting gives a numbered row another id.
    for _ in range(SENDS):
        code = office.send(sheet, month, killed_at=random.choice([None, random.randrange(6)]))
        if accepted is None and sheet != corrected(sheet):
            assert (code, office.writes) == (Exit.USAGE, 0)
        elif accepted is not None and same(sheet) != same(accepted):
            assert (code, office.writes) == (Exit.ID_CONFLICT, 0)
        else:
            assert code in (Exit.OK, None)
            accepted = sheet if office.writes else accepted
        assert office.paid() - before <= sums(accepted or [])
        assert code is not Exit.OK or office.paid() - before == sums(sheet)
        sheet = edited(random, sheet)

    # She finishes the accepted list, and then sends the further rows alone.
    accepted = accepted or corrected(sheet)
    assert (office.send(accepted, month), office.paid() - before) == (Exit.OK, sums(accepted))
    unpaid = [*(Counter(corrected(sheet)) - Counter(accepted)).elements()]
    assert (office.send(unpaid, f"{month}-rest"), office.paid() - before) == (Exit.OK, sums(accepted + unpaid))
    return accepted


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.seeds) for seed in range(1, 60))])
def test_each_person_has_what_the_accepted_file_says_once(office_of, seed):
    random = Random(seed)
    office = office_of(random, has_ids=seed % 3 == 2)
    sheet = [new_row(random) for _ in range(random.randint(1, 6))]
    for month in MONTHS:  # December begins with November's sheet.
        sheet = pay_a_month(office, sheet, month)


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.seeds) for seed in range(2, 60))])
def test_no_debt_is_paid_twice_whatever_is_sent_under_whatever_name(office_of, seed):
    random = Random(seed)
    office = office_of(random, has_ids=seed % 3 == 2)
    debts = [(person, 2**bit) for bit, person in enumerate(PEOPLE * 3)]  # Each debt has its own bit.
    sent = []
    for number in range(2 * SENDS):
        new = random.sample(debts, random.randint(1, 4)), f"file-{number}"
        sheet, name = random.choice([new, new, *sent[-3:]])
        sent.append((sheet, random.choice([name, f"again-{number}"])))
        before = office.paid()
        code = office.send(sheet, name, killed_at=random.choice([None, random.randrange(5)]), flags=())
        after = office.paid()
        assert all(after[person] & before[person] == before[person] for person in PEOPLE), "a second payment carries"
        assert code is not Exit.OK or all(after[person] & amount for person, amount in sheet)
        assert code in (Exit.OK, None) or any(before[person] & amount for person, amount in sheet), "a false alarm"

    unpaid = [(person, amount) for person, amount in debts if not office.paid()[person] & amount]
    assert (office.send(unpaid, "rest", flags=()), office.paid()) == (Exit.OK, sums(debts))
