"""Parses the server's modules for tests that search the source."""

import ast
import re

from tests.support.paths import REPOSITORY


def modules_mentioning(pattern):
    """Yields the path below `rucket/` and the syntax tree of each module that matches `pattern`.

    Parsing and walking all modules would take many seconds.
    """
    package = REPOSITORY / "rucket"
    for path in sorted(package.rglob("*.py")):
        source = path.read_text()
        if re.search(pattern, source):
            yield path.relative_to(package).as_posix(), ast.parse(source)
