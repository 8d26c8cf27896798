"""If one of the last two releases gives the right result for an ordinary input, so does this version."""

import json
import re
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests import ROOT
from tests.project.compatibility.program import COMMIT_0_8_0, COMMIT_0_9_0, TODAY, unpack
from tests.project.compatibility.stories import draw

pytestmark = pytest.mark.tools

CHANGELOG = (ROOT / "CHANGELOG.md").read_text()
SEEDS = range(4)
STORIES = 120  # of each kind, for one seed
# The inputs that need a flag now, each with its line of the changelog.
EXCEPTIONS = {
    "unquoted comma": "a heading in another currency, an unquoted `1,250.00`",
    "sign by the ledger": "A file that matched only because of the ledger needs `--minus`.",
}


def right_ones(program, stories, *, with_answers=False):
    """Return the prefixes of the stories that the program gets right."""
    given = [
        one.given | {"flags": [*one.given["flags"], *one.answer]} if with_answers else one.given for one in stories
    ]
    with TemporaryDirectory() as folder:
        ran = program.run(Path(__file__).with_name("play_stories.py"), input=json.dumps(given), cwd=folder)
    assert ran.returncode == 0, ran.stderr
    results = zip(stories, json.loads(ran.stdout), strict=True)
    return {story.given["prefix"] for story, result in results if result == story.right}


def regressions(program, commits, stories, folder):
    were_right = set().union(*(right_ones(unpack(folder / commit, commit), stories) for commit in commits))
    kinds = Counter(story.given["kind"] for story in stories if story.given["prefix"] in were_right)
    assert min(kinds[kind] for kind in ("batch", "reconcile", "order")) > STORIES / 2, "the stories are not ordinary"
    lost = were_right - right_ones(program, stories)
    return [story for story in stories if story.given["prefix"] in lost]


@pytest.mark.parametrize("seed", SEEDS)
def test_what_a_release_got_right_stays_right(seed, tmp_path):
    last_two = re.findall(r"^## .*, commit (\w+)\)", CHANGELOG, re.MULTILINE)[:2]
    lost = regressions(TODAY, last_two, draw(seed, STORIES), tmp_path)
    assert [story for story in lost if story.exception not in EXCEPTIONS] == []
    assert right_ones(TODAY, lost, with_answers=True) == {story.given["prefix"] for story in lost}


def test_each_exception_is_in_the_changelog():
    assert [line for line in EXCEPTIONS.values() if line not in " ".join(CHANGELOG.split())] == []


@pytest.mark.nightly
def test_the_stories_find_the_regressions_of_0_9_0(tmp_path):
    program = unpack(tmp_path / "0.9.0", COMMIT_0_9_0)
    missing = ["incl. SSP", "Monthly total", "Debit", "failing handler"]
    for seed in SEEDS:
        lost = regressions(program, [COMMIT_0_8_0], draw(seed, STORIES), tmp_path / str(seed)) if missing else []
        found = str([story.given for story in lost if not story.exception])
        missing = [words for words in missing if words not in found]
    assert missing == []
