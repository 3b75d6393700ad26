"""A pytest plugin that runs one shard of the tests.

    python -m pytest -p tests.support.shards --shard 2/4 tests

Shards consist of whole files, because some tests depend on earlier tests in their file.
"""

import argparse
import re


def parse_shard(text):
    """Returns the slice of a sequence that belongs to a shard such as `2/4`."""
    found = re.fullmatch(r"([1-9]\d*)/([1-9]\d*)", text)
    if found is None or int(found[1]) > int(found[2]):
        raise argparse.ArgumentTypeError(f"expected a shard such as 2/4, but got {text!r}")
    return slice(int(found[1]) - 1, None, int(found[2]))


def pytest_addoption(parser):
    parser.addoption("--shard", type=parse_shard, default="1/1", help="such as 2/4")


def pytest_ignore_collect(collection_path, config):
    """Distributes the test files of each folder in turn, so that no shard imports all of them."""
    if not collection_path.match("test_*.py"):
        return None
    files = sorted(collection_path.parent.glob("test_*.py"))
    return None if collection_path in files[config.getoption("shard")] else True
