"""An old bank goes back to 0.4.0 and forward again. No search misses a row, and page tokens work in both programs."""

import json

import pytest

from tests import ROOT
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_4_0 as release_0_4_0

# It pays, waits until the index has the format of its program, and searches meanwhile.
PROGRAM = """
import json, pathlib, sys, time
site, folder, token, wanted_format = sys.argv[1:]
sys.path.append(site)
from small_files import use_small_files
from bankd import open_bank
use_small_files(2)

def format_of(path):
    data = path.read_bytes()
    return data[-8 - int.from_bytes(data[-8:-4], "little")]

def is_indexed():
    files, segments = (list(pathlib.Path(folder, "hist").glob(name)) for name in ("*.rows", "*.references.ids"))
    try:
        return list(map(format_of, segments)) == [int(wanted_format)] * sum(divmod(len(files), 16))
    except FileNotFoundError:
        return False

def counts():
    return {len(list(bank.iter_transfers(**one))) for one in ({"labels": {"job": "7"}}, {"reference": "inv"})}

with open_bank(folder, timeout_s=60) as bank:
    bank.create_account("ann", initial_balance=1000, request_id="ann")
    bank.create_account("bob", request_id="bob")
    before = counts()
    for _ in range(18):
        bank.transfer("ann", "bob", 1, labels={"job": "7"}, reference="inv")
    after = counts()
    while not is_indexed():
        after |= counts()
    page = bank.list_transfers("bob", limit=3, page_token=token)
    print(json.dumps([[*before, *after | counts()], [row.balance for row in page.transfers], page.next_page_token]))
"""


@pytest.mark.tools
def test_each_program_rebuilds_the_index_of_the_other_and_takes_its_tokens(release_0_4_0, tmp_path):
    token = ""
    for run, (program, format_) in enumerate([(release_0_4_0, 8), (TODAY, 9)] * 2):
        ran = program.run("-c", PROGRAM, ROOT / "tests/ages/site", tmp_path, token, format_)
        assert ran.returncode == 0, ran.stderr
        counts, balances, token = json.loads(ran.stdout)
        assert counts == [18 * run, 18 * (run + 1)]
        assert balances == [3 * run + 1, 3 * run + 2, 3 * run + 3]
