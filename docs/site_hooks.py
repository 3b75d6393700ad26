"""MkDocs hooks that let the same Markdown work on GitHub and on the documentation site."""

# ruff: noqa: INP001 -- MkDocs loads this file by its path

import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File

_ROOT = Path(__file__).parent.parent
_PROJECT_PAGES = (
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "GOVERNANCE.md",
    "CODE_OF_CONDUCT.md",
)
_RELATIVE_LINK = re.compile(r"\[([^\[\]]+)\]\((?![a-z]+:)([^)#\s]+)(#[^)\s]*)?\)")


def on_files(files, config):
    """Adds the project pages from the root of the repository to the site."""
    for name in _PROJECT_PAGES:
        files.append(File.generated(config, name, abs_src_path=str(_ROOT / name)))
    return files


def on_page_markdown(markdown, page, config, files):
    """Rewrites links that leave the manual.

    A link to a source file points to `repo_url`, or becomes plain text if that is not set. A broken
    link is left unchanged, so that MkDocs reports it.
    """
    source = page.file.src_uri
    site_directory = posixpath.dirname(source) or "."
    directory = "" if source in _PROJECT_PAGES else posixpath.join("docs", site_directory)

    def rewrite(link):
        text, target, anchor = link.groups("")
        path = posixpath.normpath(posixpath.join(directory, target))
        site_path = path.removeprefix("docs/")
        file = files.get_file_from_path(site_path)
        if file is not None and file.inclusion.is_included():
            return f"[{text}]({posixpath.relpath(site_path, site_directory)}{anchor})"
        if not (_ROOT / path).exists():
            return link.group()
        if config.repo_url:
            return f"[{text}]({config.repo_url.rstrip('/')}/blob/main/{path}{anchor})"
        return f"{text} (`{path}`)"

    return _RELATIVE_LINK.sub(rewrite, markdown)
