"""An MkDocs hook that writes redirects for the paths that messages and alerts name.

A message names a path in the repository, such as `docs/guides/jobs.md#the-scrubber`. The site has
that page at `guides/jobs/`. Each page, and each former page in moved-pages.md, therefore gets a
redirect at its path, with and without `docs/`. A former page also keeps its address on the site.
"""

# ruff: noqa: INP001 -- MkDocs loads this file by its path

import posixpath
import re
from pathlib import Path

_MANUAL = Path(__file__).parent
_REDIRECT = """\
<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Rucket</title><meta name="robots" content="noindex">
<p>This page is at <a href="{url}">{page}</a>.</p>
<script>
const target = new URL(document.querySelector("a").href);
target.hash = location.hash || target.hash;
location.replace(target);
</script></html>
"""


def moved_pages():
    """Returns the link that replaces each former page. Both are relative to `docs/`."""
    rows = re.findall(
        r"^\| (docs/.*) \| \[.*\]\((.*)\) \|$",
        (_MANUAL / "moved-pages.md").read_text(encoding="utf-8"),
        re.MULTILINE,
    )
    return {path.removeprefix("docs/"): link for paths, link in rows for path in paths.split(", ")}


def on_post_build(config):
    """Writes the redirects into the finished site."""
    site = Path(config["site_dir"])
    pages = [path.relative_to(_MANUAL).as_posix() for path in _MANUAL.rglob("*.md")]
    for page, link in ({page: page for page in pages} | moved_pages()).items():
        former_addresses = [] if page in pages else [_address(page)]
        for address in (page, f"docs/{page}", *former_addresses):
            _write_redirect(site, address, link)


def _address(page):
    return posixpath.normpath(page.removesuffix(".md").removesuffix("README"))


def _write_redirect(site, address, link):
    page, separator, anchor = link.partition("#")
    url = f"{posixpath.relpath(_address(page), address)}/{separator}{anchor}"
    # Web servers do not send a file with the suffix .md as HTML, so each redirect is a directory.
    (site / address).mkdir(parents=True, exist_ok=True)
    (site / address / "index.html").write_text(_REDIRECT.format(url=url, page=page), "utf-8")
