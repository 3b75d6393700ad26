"""Tests the values that the provider exchanges with the engine."""

from pulumi.runtime import rpc

from rucket_platform.provider.properties import is_unknown


def test_the_sdks_marker_for_unknown_values_is_recognized():
    assert is_unknown(rpc.UNKNOWN)
