"""The code blocks of the manual's pages on identities, which tests run as they are printed."""

import re
import textwrap

from tests.support.paths import REPOSITORY

_PAGES = REPOSITORY / "docs" / "guides"


def blocks(language: str, page: str = "single-sign-on.md") -> dict[str, list[str]]:
    """Returns the blocks of a language by the heading of their section, or "" before the first."""
    found = {}
    for number, section in enumerate((_PAGES / page).read_text().split("\n## ")):
        texts = re.findall(rf"^ *```{language}\n(.*?)^ *```", section, re.DOTALL | re.MULTILINE)
        if texts:
            found[section.partition("\n")[0] if number else ""] = [*map(textwrap.dedent, texts)]
    return found
