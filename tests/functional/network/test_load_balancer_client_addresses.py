"""Behind a front that sends the PROXY header, a server knows each client by its own address."""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING

import pytest

from rucket_platform.clients.health import Health, probe
from tests.support.certificates import write_certificate
from tests.support.clients import boto_client
from tests.support.polling import wait_until
from tests.support.server import LOOPBACK, RucketProcess, free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator

OPERATOR, STRANGER = "127.0.8.1", "127.0.9.1"
_ADMIN = "/_admin/v1/users"
_PASSED = b"You do not have permission to use the admin API"
"""What a request without a key is told once its address is accepted."""


class _Server(RucketProcess):
    @property
    def endpoint(self) -> str:
        has_tls = (self.directory / "cert.pem").exists()
        return f"{'https' if has_tls else 'http'}://{LOOPBACK}:{self.address[1]}"

    def _is_healthy(self, page: str) -> bool:
        del page
        return probe(self.endpoint, timeout_s=2) is Health.READY


@dataclass(frozen=True, slots=True)
class Fronted:
    """A server, and the port of its front."""

    server: _Server
    port: int
    certificate: str | None

    def get(self, source: str, path: str, port: int | None = None) -> tuple[int, bytes]:
        """Asks without a key, through the front unless another port is given."""
        place, own = f"{LOOPBACK}:{port or self.port}", (source, 0)
        connection = HTTPConnection(place, timeout=60, source_address=own)
        if self.certificate is not None:
            context = ssl.create_default_context(cafile=self.certificate)
            connection = HTTPSConnection(place, timeout=60, source_address=own, context=context)
        with closing(connection):
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def is_ready(self) -> bool:
        try:
            return self.get(LOOPBACK, "/minio/health/ready")[0] == 200
        except OSError, HTTPException:
            return False


@pytest.fixture(scope="module", params=["plain", "tls"])
def fronted(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Fronted]:
    """As a stack has them: the front's own address may use the admin API."""
    directory = tmp_path_factory.mktemp("fronted")
    certificate, tls = None, {}
    if request.param == "tls":
        write_certificate(directory, LOOPBACK)
        certificate = str(directory / "cert.pem")
        tls = {"tls_cert": certificate, "tls_key": str(directory / "key.pem")}
    networks = {"admin_networks": [LOOPBACK, OPERATOR], "proxy_networks": [LOOPBACK]}
    with _Server(directory, {"server": {**networks, **tls, "workers": 1}}) as server:
        (port,) = free_ports(1)
        command = (sys.executable, "-m", "rucket_platform.front", "--bind", f"{LOOPBACK}:{port}")
        choice = ("--region", f"eu={server.endpoint}", "--proxy-protocol", "eu")
        with subprocess.Popen((*command, *choice)) as front:
            try:
                made = Fronted(server, port, certificate)
                wait_until(made.is_ready, timeout_s=60, description="the front")
                yield made
            finally:
                front.kill()


def test_the_admin_api_answers_given_networks_only(fronted: Fronted) -> None:
    """Commands on the front's machine still reach the server directly."""
    status, said = fronted.get(STRANGER, _ADMIN)

    assert status == 403
    assert f"does not accept requests from {STRANGER}".encode() in said
    assert _PASSED in fronted.get(OPERATOR, _ADMIN)[1]
    assert _PASSED in fronted.get(LOOPBACK, _ADMIN, fronted.server.address[1])[1]


def test_policies_and_the_log_have_the_address_of_the_client(fronted: Fronted) -> None:
    """`aws:SourceIp` tells two clients of one front apart."""
    root = boto_client(fronted.server, "s3", verify=fronted.certificate)
    statement = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:ListBucket",
        "Resource": "arn:aws:s3:::office",
        "Condition": {"IpAddress": {"aws:SourceIp": OPERATOR}},
    }
    root.create_bucket(Bucket="office")
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    root.put_bucket_policy(Bucket="office", Policy=policy)

    assert fronted.get(OPERATOR, "/office")[0] == 200
    assert fronted.get("127.0.9.2", "/office")[0] == 403
    wait_until(
        lambda: '"remote":"127.0.9.2:' in fronted.server.log_path.read_text(),
        timeout_s=60,
        description="the log to name the client",
    )
