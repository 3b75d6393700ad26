import io
import os

import pytest
from rich.console import Console

from rucket_platform.targets.local_server import UserSpec, local_server
from rucket_platform.tools.progress import Progress


@pytest.fixture(autouse=True)
def _without_aws_configuration(monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)


@pytest.fixture(scope="package")
def target():
    """One server for all files, so a test must not expect it to be empty."""
    encryption = {"master_key": "5e" * 32, "customer_keys_without_tls": True}
    settings = {"server": {"workers": 1}, "storage": {"encryption": encryption}}
    with local_server(settings, (UserSpec("second"),)) as server:
        yield server.start()


@pytest.fixture
def progress():
    return Progress(Console(file=io.StringIO()))
