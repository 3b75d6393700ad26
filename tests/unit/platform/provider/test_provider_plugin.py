"""Tests the command line that the Pulumi engine passes to the provider."""

import pytest

from rucket_platform.provider.plugin import engine_address


@pytest.mark.parametrize(
    "flags", [[], ["--logtostderr", "-v=9"], ["--tracing", "tcp://127.0.0.1:1"]]
)
def test_flags_are_not_mistaken_for_the_engine_address(flags):
    assert engine_address([*flags, "127.0.0.1:2"]) == "127.0.0.1:2"
