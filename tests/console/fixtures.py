"""The fixtures of the console's tests, with and without a browser."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest

from tests.console.client import ConsoleClient
from tests.console.servers import client_of, console_url, running_server
from tests.support.server import RucketProcess

__all__ = ["bucket", "console", "console_server", "iam", "s3", "sign_in"]


@pytest.fixture(scope="session")
def console_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RucketProcess]:
    with running_server(tmp_path_factory.mktemp("console")) as server:
        yield server


@pytest.fixture(scope="session")
def s3(console_server: RucketProcess) -> Iterator[Any]:
    with closing(client_of(console_server, "s3")) as client:
        yield client


@pytest.fixture(scope="session")
def iam(console_server: RucketProcess) -> Iterator[Any]:
    with closing(client_of(console_server, "iam")) as client:
        yield client


@pytest.fixture
def bucket(s3: Any) -> str:
    name = f"test-{uuid.uuid4().hex[:12]}"
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def sign_in(console_server: RucketProcess) -> Iterator[Callable[..., ConsoleClient]]:
    with ExitStack() as stack:
        url = console_url(console_server)
        yield lambda *key: stack.enter_context(ConsoleClient(url)).sign_in(*key)


@pytest.fixture
def console(sign_in: Callable[..., ConsoleClient]) -> ConsoleClient:
    return sign_in()
