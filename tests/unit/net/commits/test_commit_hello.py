"""Tests for the handshake between a gateway and its node process."""

import struct

import pytest

from rucket.model.errors import UnknownFormatError
from rucket.net.commits.commit_protocol import FEATURE_LEVEL, PROTOCOL_FORMAT_VERSION, check_hello


@pytest.mark.parametrize(("version_change", "level_change"), [(-1, 0), (1, 0), (0, -1), (0, 1)])
def test_a_release_mismatch_reports_both_versions_and_the_fix(version_change, level_change):
    version, level = PROTOCOL_FORMAT_VERSION + version_change, FEATURE_LEVEL + level_change

    with pytest.raises(UnknownFormatError, match="Restart the server") as raised:
        check_hello(struct.pack("<4sHHQ", b"RKTC", version, level, 0))

    assert f"uses protocol {version}.{level}," in str(raised.value)
    assert f"uses {PROTOCOL_FORMAT_VERSION}.{FEATURE_LEVEL}." in str(raised.value)
