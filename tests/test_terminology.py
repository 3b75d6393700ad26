"""The manual uses the standard terms of its field."""

import re
from pathlib import Path

from tests.support.markdown_text import prose

_ROOT = Path(__file__).parent.parent

_REPLACED_TERMS = {
    r"anew": "again",
    r"mend(s|ed|ing)?": "fix or repair",
    r"unless said": "by default",
    r"for want of": "because of a lack of",
    r"(no|more|free|add|takes?) room": "space",
    r"(is|are) answered": "returns",
    r"the way back": "rollback",
    r"one after the other": "one at a time, or rolling",
    r"refit\w*": "re-encode",
    r"users? below an account": "IAM user",
    r"key services?": "KMS",
    r"passing trouble": "transient error",
}

_CODE_AND_LINK_TARGETS = re.compile(r"`[^`]*`|\]\([^)]*\)|<a id=[^>]*>")


def test_pages_do_not_use_replaced_terms() -> None:
    found = []
    for page in (*_ROOT.glob("*.md"), *_ROOT.glob("docs/**/*.md")):
        text = " ".join(_CODE_AND_LINK_TARGETS.sub("", prose(page.read_text())).split())
        found += [
            f"{page.relative_to(_ROOT)}: replace '{match.group()}' with '{replacement}'"
            for term, replacement in _REPLACED_TERMS.items()
            if (match := re.search(rf"\b{term}\b", text, re.IGNORECASE))
        ]

    assert found == []
