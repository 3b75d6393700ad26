"""An MkDocs hook that writes redirects for the paths that messages and alerts name.

A message names a path in the repository, such as `docs/guides/jobs.md#the-scrubber`. The site has
that page at `guides/jobs/`. Each page therefore gets a redirect at its path, with and without
`docs/`.
"""

# ruff: noqa: INP001 -- MkDocs loads this file by its path

import posixpath
from pathlib import Path

_MANUAL = Path(__file__).parent
_REDIRECT = """\
<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Rucket</title><meta name="robots" content="noindex">
<p>This page is at <a href="{url}">{page}</a>.</p>
<script>
const target = new URL(document.querySelector("a").href);
target.hash = location.hash;
location.replace(target);
</script></html>
"""


def on_post_build(config):
    """Writes the redirects into the finished site."""
    site = Path(config["site_dir"])
    for path in _MANUAL.rglob("*.md"):
        page = path.relative_to(_MANUAL).as_posix()
        for address in (page, f"docs/{page}"):
            _write_redirect(site, address, page)


def _address(page):
    return posixpath.normpath(page.removesuffix(".md").removesuffix("README"))


def _write_redirect(site, address, page):
    url = f"{posixpath.relpath(_address(page), address)}/"
    # Web servers do not send a file with the suffix .md as HTML, so each redirect is a directory.
    (site / address).mkdir(parents=True, exist_ok=True)
    (site / address / "index.html").write_text(_REDIRECT.format(url=url, page=page), "utf-8")
