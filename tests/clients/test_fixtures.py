"""Tests `mock_s3` with aiobotocore and with moto, which only locked environments contain."""

import re
import site
import sys
from pathlib import Path

import pytest

from tests.clients.command_line import CommandLine
from tests.clients.locked_environments import MOTO, S3FS
from tests.support.paths import REPOSITORY

pytestmark = [pytest.mark.clients, pytest.mark.slow]

PROGRAM = """
import site, sys

site.addsitedir(sys.argv[1])  # Adds Rucket after the client's own packages.
sys.executable = sys.argv[2]  # The server needs its own environment.
import s3fs
from rucket_platform.fixtures.mock import mock_s3

files = s3fs.S3FileSystem()  # The environment names another store.
files.connect()
with mock_s3() as s3:
    s3.client.create_bucket(Bucket=sys.argv[3])
    rule = s3.faults.error("SlowDown", operation="PutObject", count=1)
    files.pipe(f"{sys.argv[3]}/key", b"data")
    print(s3.client.get_object(Bucket=sys.argv[3], Key="key")["Body"].read(), rule.fired)
"""


def test_an_existing_aiobotocore_client_is_redirected(provide_client, home, rucket_bucket):
    python = CommandLine(provide_client(S3FS), home, rucket_bucket.environment)

    done = python.run("-c", PROGRAM, site.getsitepackages()[0], sys.executable, rucket_bucket.name)

    assert done.text.strip() == "b'data' 1"
    assert rucket_bucket.client.list_objects_v2(Bucket=rucket_bucket.name)["KeyCount"] == 0


PYTEST = """
import site, sys

site.addsitedir(sys.argv[1])
sys.executable = sys.argv[2]
import pytest

plugins = ("rucket_platform.fixtures.plugin", "pyfakefs.pytest_plugin", "pytest_socket")
sys.exit(pytest.main([*(f"-p{name}" for name in plugins), "-q", "--disable-socket"]))
"""


def test_a_suite_that_uses_moto_and_patches_its_process_passes(provide_client, home):
    (home / "test_it.py").write_text(Path(__file__).with_name("moto_suite.py").read_text())
    guide = (REPOSITORY / "docs/guides/testing-with-rucket.md").read_text()
    (example,) = re.findall(r"```python\n([^`]*@mock_aws[^`]*)```", guide)
    (home / "test_manual.py").write_text(example)
    variables = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "AWS_EC2_METADATA_DISABLED": "true"}
    python = CommandLine(
        provide_client(MOTO), home, variables | {"AWS_DEFAULT_REGION": "us-east-1"}
    )

    done = python.run("-c", PYTEST, site.getsitepackages()[0], sys.executable)

    assert " passed" in done.lines[-1]
