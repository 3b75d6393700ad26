"""The manual as HTML pages, which a stack's Prometheus serves so that alerts can link to them."""

from __future__ import annotations

import html
import re
from collections import Counter
from functools import cache
from typing import TYPE_CHECKING

lazy from markdown_it import MarkdownIt

from rucket_platform.resources import resource

if TYPE_CHECKING:
    from collections.abc import Mapping

_PAGE = """\
<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Rucket: {title}</title>
<style>
body {{ font: 16px/1.5 sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }}
pre {{ background: #f4f4f4; padding: 1em; overflow-x: auto }}
table {{ border-collapse: collapse }} td, th {{ border: 1px solid #ccc; padding: .3em .6em }}
</style>
{body}</html>
"""
_RUNBOOK = re.compile(r"^( +)runbook: docs/(\S+)\.md(#\S*)?$", re.MULTILINE)
_LINK_TO_PAGE = re.compile(r'(href="[^":#]+)\.md(?=[#"])')


def with_runbook_links(rules: str, base_url: str) -> str:
    """Replace the runbook paths in alerting rules with links to the pages below `base_url`.

    Grafana and the usual notification templates look for the annotation `runbook_url`.
    """

    def links(found: re.Match[str]) -> str:
        url = f"{base_url}/{found[2]}.html{found[3] or ''}"
        return f"{found[1]}runbook: {url}\n{found[1]}runbook_url: {url}"

    return _RUNBOOK.sub(links, rules)


@cache
def manual_pages() -> Mapping[str, str]:
    """Return the HTML of each manual page, keyed by the page's relative path."""
    manual = resource("docs")
    return {
        str(page.relative_to(manual).with_suffix(".html")): _PAGE.format(
            title=html.escape(page.stem), body=_render(page.read_text(encoding="utf-8"))
        )
        for page in sorted(manual.rglob("*.md"))
    }


def _render(text: str) -> str:
    markdown = MarkdownIt("commonmark").enable("table")
    tokens = markdown.parse(text)
    seen: Counter[str] = Counter()
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            # Links within the manual use GitHub's anchors.
            title = "".join(part.content for part in tokens[index + 1].children or ())
            anchor = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            token.attrSet("id", f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor)
            seen[anchor] += 1
    return _LINK_TO_PAGE.sub(r"\1.html", markdown.renderer.render(tokens, markdown.options, {}))
