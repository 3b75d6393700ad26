import secrets
from contextlib import closing

import pytest

from rucket_platform.clients.s3 import retrying_client
from rucket_platform.targets.local_server import local_server
from rucket_platform.watch.config import Config, Region


@pytest.fixture(scope="package")
def server():
    with local_server({"server": {"workers": 1}}) as server:
        yield server


@pytest.fixture(scope="package")
def target(server):
    return server.start()


@pytest.fixture(scope="package")
def s3(target):
    with closing(retrying_client(target.connection())) as client:
        yield client


@pytest.fixture
def config(target, s3):
    """A configuration with a new bucket."""
    bucket = f"watched-{secrets.token_hex(4)}"
    s3.create_bucket(Bucket=bucket)
    return Config(bucket, (Region.from_connection("eu", target.endpoints, target.connection()),))
