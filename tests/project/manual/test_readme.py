"""A new user pastes the README's commands for a cluster into a shell. test_tutorial.py runs them."""

from tests import ROOT
from tests.project.pages import blocks


def test_the_cluster_of_the_readme_is_the_beginning_of_the_tutorials():
    [commands] = [block for block in blocks(ROOT / "README.md", "sh") if "bankd serve" in block]
    assert "bankctl balance" in commands
    assert "bankctl cluster add-node" in commands
    own_folder, commands = commands.split("\n", 1)  # So the tutorial finds none of their files.
    assert own_folder == "mkdir two-nodes && cd two-nodes"
    assert commands in "".join(blocks(ROOT / "docs/tutorial.md", "sh"))
