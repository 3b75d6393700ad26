"""Clients behind a real ingress controller, on a local Kubernetes: `make kubernetes-test-all`."""

import json
import os
import re
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import pytest

from rucket_platform.clients.health import Health, probe
from rucket_platform.wait import wait_until
from tests.deploy.project import REPOSITORY
from tests.kubernetes.downloads import ensure_traefik
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, differing
from tests.support.server import free_ports

_PAGE: Final = REPOSITORY / "docs" / "guides" / "deploy-kubernetes.md"
_KEYS: Final = ("a//b", "a/./b", "a/../b", "/a", "a/", "50% + ü;#?\\", "a%2Fb")
_SLOW_UPLOAD_S: Final = 65  # Traefik's own limit is 60


@contextmanager
def _traefik(log: Path, release: Release) -> Iterator[str]:
    """Its URL. It has the manual's options, and runs beside the nodes, where it reaches pods."""
    (port,) = free_ports(1)
    # Without Traefik's CRDs, a file takes the place of the manual's ServersTransport.
    ca, transports = log.with_name("ca.crt"), log.with_name("transports.yaml")
    ca.write_bytes(release.ca_certificate())
    transport = {"serverName": f"store.{release.namespace}.svc", "rootCAs": [str(ca)]}
    transports.write_text(json.dumps({"http": {"serversTransports": {"rucket": transport}}}))
    command = [
        *(ensure_traefik(), f"--providers.file.filename={transports}"),
        *("--providers.kubernetesingress", "--global.checknewversion=false"),
        f"--entrypoints.web.address=127.0.0.1:{port}",
        *re.findall(r"`(--entrypoints\.web\.\S+)`", _PAGE.read_text()),
    ]
    url = f"https://localhost:{port}"
    with log.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            wait_until(
                lambda: probe(url, timeout_s=2.0) is Health.READY,
                timeout_s=WAIT_S_MAX,
                description="the ingress to lead to the pods",
            )
            yield url
        finally:
            process.kill()


@pytest.mark.timeout(900)
def test_an_ingress_passes_all_keys_and_large_and_slow_bodies(
    release: Release, tmp_path: Path
) -> None:
    """A proxy that tidies a path breaks its signature."""
    release.upgrade(
        *("persistence.size=5Gi", "ingress.enabled=true", "ingress.hosts={localhost}"),
        *("ingress.tls[0].hosts={localhost}", "ingress.tls[0].secretName=store-generated-tls"),
        r"service.annotations.traefik\.ingress\.kubernetes\.io/service\.serverstransport=rucket@file",
    )
    bodies = {key: key.encode() for key in _KEYS} | {"large": os.urandom(64 << 20)}

    with _traefik(tmp_path / "traefik.log", release) as url, release.client_at(url) as client:
        client.create_bucket(Bucket=BUCKET)
        for key, body in bodies.items():
            client.put_object(Bucket=BUCKET, Key=key, Body=body)
        slow = client.generate_presigned_url("put_object", {"Bucket": BUCKET, "Key": "slow"})
        bodies["slow"] = _put_slowly(slow, release.ca_certificate().decode())

        assert differing(client, bodies) == []
        listed = client.list_objects_v2(Bucket=BUCKET)["Contents"]
        assert {one["Key"] for one in listed} == set(bodies)


def _put_slowly(url: str, ca: str) -> bytes:
    """Send a piece each second; return the body."""
    piece, parts = os.urandom(64 << 10), urlsplit(url)
    trusted = ssl.create_default_context(cadata=ca)
    with closing(HTTPSConnection(parts.netloc, timeout=WAIT_S_MAX, context=trusted)) as connection:
        connection.putrequest("PUT", f"{parts.path}?{parts.query}")
        connection.putheader("Content-Length", str(len(piece) * _SLOW_UPLOAD_S))
        connection.endheaders()
        for _ in range(_SLOW_UPLOAD_S):
            connection.send(piece)
            time.sleep(1)
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
    return piece * _SLOW_UPLOAD_S
