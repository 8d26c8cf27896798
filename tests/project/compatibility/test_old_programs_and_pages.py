"""An old bank goes back to 0.4.0 and forward again. No search misses a row, and page tokens work in both programs."""

import json

import pytest

from bankd.local import LocalCluster
from tests import ROOT
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_4_0 as release_0_4_0
from tests.project.compatibility.program import release_0_5_0 as release_0_5_0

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


@pytest.mark.nightly
@pytest.mark.tools
def test_each_program_rebuilds_the_index_of_the_other_and_takes_its_tokens(release_0_4_0, tmp_path):
    token = ""
    for run, (program, format_) in enumerate([(release_0_4_0, 8), (TODAY, 9)] * 2):
        ran = program.run("-c", PROGRAM, ROOT / "tests/ages/site", tmp_path, token, format_)
        assert ran.returncode == 0, ran.stderr
        counts, balances, token = json.loads(ran.stdout)
        assert counts == [18 * run, 18 * (run + 1)]
        assert balances == [3 * run + 1, 3 * run + 2, 3 * run + 3]


READ_PAGE = """
import sys, bankd
with bankd.open_bank("bank://" + sys.argv[1], timeout_s=60) as bank:
    print([(row.memo, row.balance) for row in bank.list_transfers("ann").transfers])
"""


@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.parametrize("is_node_old", [True, False])
def test_program_without_packed_rows_exchanges_pages_with_this_one(release_0_5_0, tmp_path, is_node_old):
    with LocalCluster(tmp_path, nodes=1) as cluster:
        [node] = cluster.nodes.values()
        node.prefix = release_0_5_0.prefix * is_node_old
        cluster.start()
        with cluster.client() as bank:
            for account in ("ann", "bob"):
                bank.create_account(account, initial_balance=9)
            bank.transfer("ann", "bob", 2, memo="Tea")
        ran = (TODAY if is_node_old else release_0_5_0).run("-c", READ_PAGE, *cluster.endpoints)
    assert ran.stdout == "[('Tea', 7)]\n", ran.stderr
