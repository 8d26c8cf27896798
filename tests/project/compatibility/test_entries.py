"""A follower of release 0.12.0 applies the entries that only today's leaders write, and gets the same state."""

import pytest

from bankd.core.ledger.commands import CreateAccount
from bankd.core.ledger.repeats import without_repeats
from bankd.core.versions import CLUSTER_VERSION_FLOOR, NEWEST_VERSIONS
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.entries import encode_batch_head, wrap_command
from bankd.wire.methods import Method
from bankd.wire.partial_writes import as_write
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PRINT_DIGESTS = """
import sys
from bankd.core.ledger.core import Ledger
from bankd.wire.entries import decode_batch
ledger = Ledger()
for index, body in enumerate(sys.argv[1:], 1):
    outcomes = ledger.apply(index, index, decode_batch(bytes.fromhex(body)).commands)
    print(ledger.digest.hex(), [outcome.outcomes for outcome in outcomes])
"""


def test_the_empty_batch_of_a_write_that_has_only_repeats_gives_the_same_digest(release_0_12_0):  # K68, S3
    empty = as_write(without_repeats(CreateAccount("a", 0, "open"), {}), NEWEST_VERSIONS).raw
    transfer = wrap_command(Method.SUBMIT_TRANSFERS, encode_submit_transfers(["t"], ["a"], ["b"], [1], {}))
    head = encode_batch_head(1, CLUSTER_VERSION_FLOOR)
    arguments = "-c", PRINT_DIGESTS, (head + empty).hex(), (head + empty + transfer + empty).hex()
    assert release_0_12_0.output(*arguments) == TODAY.output(*arguments)
