"""Reads the Makefile together with the files that it includes."""

import re

from tests.support.paths import REPOSITORY


def makefile_text():
    paths = [REPOSITORY / "Makefile", *sorted((REPOSITORY / "platform" / "make").glob("*.mk"))]
    return "".join(path.read_text() for path in paths)


def make_targets():
    return set(re.findall(r"^([a-z-]+):", makefile_text(), re.MULTILINE))
