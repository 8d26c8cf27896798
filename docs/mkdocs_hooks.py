"""Build the site from the top of the repository, because pages link to files beside docs/."""

import re
import subprocess
from pathlib import Path

from mkdocs.structure.files import File, Files

ROOT = Path(__file__).resolve().parent.parent
PUBLISHED = (
    "*.md",
    "*.svg",
    "*.png",
    "docs/*.css",
    "*.sql",
    "LICENSE",
    "Dockerfile",
    "clients",
    "deploy",
    "examples",
    "proto",
)
# Tags are matched only to skip them, so that an attribute such as an anchor stays as it is.
TAG_OR_FLAG = re.compile(r"<[^>]*>|(?<![\w-])(--?[a-zA-Z][\w-]*)")


def on_files(files, config):
    tracked = subprocess.check_output(["git", "ls-files", *PUBLISHED], cwd=ROOT, text=True).splitlines()
    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    return Files([*of_theme, *(File(path, str(ROOT), config.site_dir, config.use_directory_urls) for path in tracked)])


def on_page_markdown(markdown, page, **kwargs):
    if page.file.src_uri.startswith("tests/"):  # The list of faults would crowd the manual out of the search results.
        page.meta["search"] = {"exclude": True}


def on_page_content(html, **kwargs):
    return TAG_OR_FLAG.sub(lambda found: f'<span class="flag">{found[1]}</span>' if found[1] else found[0], html)


def on_post_page(html, **kwargs):
    """Name the search for screen readers, and let the keyboard reach tables and code, to scroll them."""
    html = html.replace('role="dialog"', 'role="dialog" aria-label="Search"')
    return re.sub("<(table|pre)>", r'<\1 tabindex="0">', html)
