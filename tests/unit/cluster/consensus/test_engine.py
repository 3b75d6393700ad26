"""What comes with pysyncobj, and must not stay."""

from __future__ import annotations

import socket

from rucket.cluster.consensus import engine


def test_addresses_are_written_as_the_system_does() -> None:
    """pysyncobj replaces that function for the whole process."""
    assert engine.ENGINE_VERSION
    assert socket.inet_ntop(socket.AF_INET, bytes([127, 0, 0, 1])) == "127.0.0.1"
