"""Read the Python examples of a page, and run them. A comment behind a `print` says what it prints."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TUTORIAL = (ROOT / "docs" / "tutorial.md").read_text()


def python_of(text):
    return "\n".join(re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE))


def said_by(code):
    return re.findall(r"print\(.*\)  # (.*)", code)


def run_checked(code, names, capsys):
    exec(code, names)
    assert capsys.readouterr().out.splitlines() == said_by(code)


def save_files(text, folder):
    """Save the examples for which the page names a file, and return them by that name."""
    files = dict(re.findall(r"this\sas\s`(\S+)`:\n\n```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE))
    assert len(files) == text.count("```python")
    for name, code in files.items():
        (folder / name).write_text(code)
    return files
