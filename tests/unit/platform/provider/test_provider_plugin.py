"""Tests how the Pulumi engine starts and stops the provider."""

import signal
import subprocess
import sys

import pytest

from rucket_platform.errors import ToolError
from rucket_platform.provider.engine.sdk_check import importing_sdk
from rucket_platform.provider.plugin import engine_address
from tests.support.server import free_ports


@pytest.mark.parametrize(
    "flags", [[], ["--logtostderr", "-v=9"], ["--tracing", "tcp://127.0.0.1:1"]]
)
def test_flags_are_not_mistaken_for_the_engine_address(flags):
    assert engine_address([*flags, "127.0.0.1:2"]) == "127.0.0.1:2"


def test_the_provider_stops_quietly_on_sigint():
    (port,) = free_ports(1)
    # A shell that runs the tests in the background makes them ignore the signal. `preexec_fn` would
    # run the fork handlers of gRPC, which earlier tests have started in this process.
    with_sigint = "env", "--default-signal=INT"
    with subprocess.Popen(
        [*with_sigint, sys.executable, "-m", "rucket_platform.provider", f"127.0.0.1:{port}"],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as provider:
        try:
            assert provider.stdout.readline().strip().isdigit()
            provider.send_signal(signal.SIGINT)
            printed, _ = provider.communicate(timeout=60)
        finally:
            provider.kill()

    assert (provider.returncode, printed) == (0, "")


@pytest.mark.parametrize(
    ("name", "replacement"), [("__init__", lambda _: None), ("Delete", lambda *_: None)]
)
def test_a_changed_sdk_is_reported_with_a_version_that_works(monkeypatch, name, replacement):
    servicer = "pulumi.provider.experimental.server.ProviderServicer"
    monkeypatch.setattr(f"{servicer}.{name}", replacement)

    with pytest.raises(ToolError, match="pip install 'pulumi=="), importing_sdk():
        pass


def test_only_failed_imports_of_the_sdk_are_blamed_on_the_sdk():
    with pytest.raises(ToolError, match="moved"), importing_sdk():
        from pulumi.runtime import moved  # noqa: PLC0415
    with pytest.raises(ImportError), importing_sdk():
        from json import moved  # noqa: F401, PLC0415
