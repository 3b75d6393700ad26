"""The bodies that the model generates."""

import random

import pytest

from rucket_platform.s3model import scripts
from rucket_platform.s3model.model.content import data


@pytest.mark.parametrize("size", [0, 1, 2**18, 2**18 + 1, 2**20 + 5])
def test_a_script_generates_the_same_body_as_the_model(size):
    namespace = {"random": random}
    exec(scripts._START[scripts._START.index("def data(") :], namespace)

    assert len(data(7, size)) == size
    assert namespace["data"](7, size) == data(7, size)


def test_no_block_repeats_within_or_between_large_bodies():
    bodies = data(1, 2**20) + data(2, 2**20)
    blocks = [bodies[start : start + 16] for start in range(0, len(bodies), 16)]

    assert len(set(blocks)) == len(blocks)
