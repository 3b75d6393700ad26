"""The AWS SDKs for Java, JavaScript and Go: the same scenarios, each in the SDK's own words.

The programs lie in `tools`. Source: the SDKs' developer guides, "Amazon S3".
"""

import pytest

from tests.clients.command_line import CommandLine
from tests.clients.conftest import ProvideClient
from tests.clients.locked_environments import (
    AWS_SDK_GO_2,
    AWS_SDK_JAVA_1,
    AWS_SDK_JAVA_2,
    AWS_SDK_JAVASCRIPT_3,
    Client,
)
from tests.support.target import Target

pytestmark = pytest.mark.clients

SDKS = (AWS_SDK_JAVA_1, AWS_SDK_JAVA_2, AWS_SDK_JAVASCRIPT_3, AWS_SDK_GO_2)
SCENARIOS = (
    "odd_keys",  # put, read, described and listed, by both versions of the listing
    "metadata",  # beyond ASCII as well
    "transfers",  # by the SDK's transfer manager, in parts, from a stream
    "links",  # signed for an upload with metadata, and for a download with another file name
    "copies",  # with the source's metadata, and with new
    "deletes_many",
    "other_region",  # a client set to one learns where the bucket is
    "checksums",  # the SDK's default, others, and a wrong one
    "errors",  # by the SDK's own types
)


@pytest.mark.parametrize("sdk", SDKS, ids=lambda sdk: sdk.name)
def test_scenarios(sdk: Client, target: Target, bucket: str, provide_client: ProvideClient, home):
    """Every scenario of the SDK's program ends well. One process runs all: it starts slowly."""
    session = {
        "ENDPOINT": target.endpoint,
        "REGION": target.region,
        "ACCESS_KEY": target.owner.access_key,
        "SECRET_KEY": target.owner.secret_key,
        "STRANGER_ACCESS_KEY": target.stranger.access_key,
        "STRANGER_SECRET_KEY": target.stranger.secret_key,
        "BUCKET": bucket,
        "DIRECTORY": str(home),
    }
    program = CommandLine(provide_client(sdk), home, session)

    assert program.run(*SCENARIOS).lines == [f"ok {name}" for name in SCENARIOS]
