"""A pytest plugin that runs one shard of the selected tests.

    python -m pytest -p tests.support.shards --shard 2/4 tests

Shards consist of whole files, because some tests depend on earlier tests in their file.
"""

import argparse
import re

import pytest


def parse_shard(text):
    """Returns the slice of a sequence that belongs to a shard such as `2/4`."""
    found = re.fullmatch(r"([1-9]\d*)/([1-9]\d*)", text)
    if found is None or int(found[1]) > int(found[2]):
        raise argparse.ArgumentTypeError(f"expected a shard such as 2/4, but got {text!r}")
    return slice(int(found[1]) - 1, None, int(found[2]))


def pytest_addoption(parser):
    parser.addoption("--shard", type=parse_shard, default="1/1", help="such as 2/4")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """Runs after `-m` and `-k`, so that only files with selected tests are distributed."""
    files = set(sorted({item.path for item in items})[config.getoption("shard")])
    config.hook.pytest_deselected(items=[item for item in items if item.path not in files])
    items[:] = [item for item in items if item.path in files]
