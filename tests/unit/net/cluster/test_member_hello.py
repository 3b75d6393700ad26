"""What members of different releases understand of each other's first message."""

import pytest

from rucket.net.cluster.member_handshake import (
    UnknownHelloError,
    decode_member_hello,
    encode_member_hello,
)
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, OLDEST_CLUSTER_VERSION

SIZE_BEFORE_BYTES = 8
"""Of the hello of releases that end with the feature level."""


def test_a_member_that_holds_its_upgrade_back_says_what_it_knows() -> None:
    """Earlier releases see the feature level, which comes first."""
    assert decode_member_hello(encode_member_hello(OLDEST_CLUSTER_VERSION)) == (
        OLDEST_CLUSTER_VERSION,
        NEWEST_CLUSTER_VERSION,
    )


def test_a_member_of_an_earlier_release_is_refused() -> None:
    """Its hello is shorter."""
    hello = encode_member_hello(OLDEST_CLUSTER_VERSION)[:SIZE_BEFORE_BYTES]

    with pytest.raises(UnknownHelloError, match="Stop all nodes"):
        decode_member_hello(hello)
