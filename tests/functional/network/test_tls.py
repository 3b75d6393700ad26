"""S3 over TLS, with a certificate of the test's own."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import ssl
import time
from contextlib import closing, nullcontext
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError, SSLError

from tests.support.certificates import write_certificate
from tests.support.clients import boto_client, s3_client
from tests.support.polling import wait_until
from tests.support.server import ALICE, LOOPBACK, ROOT, RucketProcess
from tests.support.target import Target

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

_PART_SIZE_BYTES = 5 * 1024 * 1024


class _TlsServer(RucketProcess):
    """A server whose health is asked over TLS, too."""

    def is_ready(self) -> bool:
        """See `RucketProcess.is_ready`."""
        context = ssl.create_default_context(cafile=str(self.directory / "cert.pem"))
        connection = HTTPSConnection(*self.address, timeout=2, context=context)
        try:
            connection.request("GET", "/minio/health/ready")
            return connection.getresponse().status == 200
        except OSError, HTTPException:
            return False
        finally:
            connection.close()


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[_TlsServer]:
    directory = tmp_path_factory.mktemp("tls")
    write_certificate(directory, LOOPBACK)
    tls = {"tls_cert": str(directory / "cert.pem"), "tls_key": str(directory / "key.pem")}
    with _TlsServer(directory, {"server": tls}) as server:
        yield server


def _client(server: _TlsServer, certificate: str | None) -> S3Client:
    client: S3Client = boto_client(
        server,
        "s3",
        ALICE,
        endpoint_url=server.endpoint.replace("http://", "https://"),
        verify=certificate,
    )
    return client


def test_bodies_stream_with_trailers_over_tls(server: _TlsServer) -> None:
    """Over TLS boto3 sends unsigned chunks and a checksum behind them."""
    client = _client(server, str(server.directory / "cert.pem"))
    client.create_bucket(Bucket="tls-bucket")
    for size_bytes in (0, 10, 70_000, 3_000_000):
        body = bytes(range(256)) * (size_bytes // 256 + 1)
        client.put_object(Bucket="tls-bucket", Key="key", Body=body[:size_bytes])

        assert client.get_object(Bucket="tls-bucket", Key="key")["Body"].read() == body[:size_bytes]

    # A handshake for each of them would cost more than all the rest.
    def connections() -> list[str]:
        return re.findall(r'"remote":"([^"]+)".*/tls-bucket/key', server.log_path.read_text())

    wait_until(
        lambda: len(connections()) == 8, timeout_s=20, description="the log to have all requests"
    )
    assert len(set(connections())) == 1


def test_a_completed_upload_says_where_it_is(server: _TlsServer) -> None:
    """Under the scheme that the client uses."""
    client = _client(server, str(server.directory / "cert.pem"))
    client.create_bucket(Bucket="tls-upload")
    place: Any = {"Bucket": "tls-upload", "Key": "key"}
    upload_id = client.create_multipart_upload(**place)["UploadId"]
    part = client.upload_part(**place, UploadId=upload_id, PartNumber=1, Body=b"x")

    done = client.complete_multipart_upload(
        **place,
        UploadId=upload_id,
        MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]},
    )

    assert done["Location"] == f"https://{LOOPBACK}:{server.address[1]}/tls-upload/key"


def test_a_certificate_that_nobody_vouches_for_is_seen(server: _TlsServer) -> None:
    """The client is the judge of that."""
    with pytest.raises(SSLError):
        _client(server, None).list_buckets()


def test_plain_http_to_this_port_is_answered(server: _TlsServer) -> None:
    """By what is wrong, in the answer and in the log."""
    connection = HTTPConnection(*server.address, timeout=20)
    connection.request("GET", "/")
    answer = connection.getresponse()

    assert answer.status == 400
    assert b"use https://" in answer.read()
    assert "use https://" in server.log_path.read_text()


def test_policies_can_ask_for_the_version_of_tls(server: _TlsServer) -> None:
    """Who comes with an older one than they want is refused."""
    s3 = _client(server, str(server.directory / "cert.pem"))
    s3.create_bucket(Bucket="versions")
    for version, is_refused in (("1.2", False), ("9", True)):
        statement = {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::versions/*",
            "Condition": {"NumericLessThan": {"s3:TlsVersion": version}},
        }
        s3.put_bucket_policy(Bucket="versions", Policy=json.dumps({"Statement": statement}))
        with pytest.raises(ClientError, match="AccessDenied") if is_refused else nullcontext():
            s3.put_object(Bucket="versions", Key="key", Body=b"x")


def test_access_logs_say_how_a_connection_is_encrypted(server: _TlsServer) -> None:
    """By which suite, and which version of TLS."""
    s3 = _client(server, str(server.directory / "cert.pem"))
    for name in ("logged", "logs"):
        s3.create_bucket(Bucket=name)
    s3.put_bucket_acl(Bucket="logs", ACL="log-delivery-write")
    enabled = {"TargetBucket": "logs", "TargetPrefix": ""}
    s3.put_bucket_logging(Bucket="logged", BucketLoggingStatus={"LoggingEnabled": enabled})

    s3.head_bucket(Bucket="logged")

    waiting = server.data_dir / "state" / "access-logs"
    for _ in range(400):
        if b"REST.HEAD.BUCKET" in b"".join(file.read_bytes() for file in waiting.glob("*")):
            break
        time.sleep(0.05)
    lines = b"".join(file.read_bytes() for file in waiting.glob("*")).decode().splitlines()
    (line,) = [line for line in lines if "REST.HEAD.BUCKET" in line]
    assert re.search(r" SigV4 TLS_[A-Z0-9_]+ AuthHeader \S+ TLSv1\.3 - - us-east-1$", line)


def _shown(server: _TlsServer) -> str:
    """The certificate that a new connection sees."""
    return ssl.get_server_certificate(server.address, timeout=20)


def _wait_for_log(server: _TlsServer, message: str, *, process_count: int) -> None:
    """Until so many processes have logged this."""

    def is_logged() -> bool:
        lines = server.log_path.read_text().split("\n")[:-1]
        said = {line["process"] for line in map(json.loads, lines) if line["event"] == message}
        return len(said) == process_count

    wait_until(
        is_logged,
        lambda: f"{process_count} processes log {message!r}:\n{server.log_tail()}",
        timeout_s=30,
    )


def test_a_renewed_certificate_is_shown_without_a_restart(tmp_path: Path) -> None:
    """Once key and certificate fit each other; until then everybody sees the one from before. Who
    is connected stays so.
    """
    files = {name: tmp_path / name for name in ("cert.pem", "key.pem")}
    write_certificate(tmp_path, LOOPBACK)
    before = files["cert.pem"].read_text()
    renewed = tmp_path / "renewed"
    renewed.mkdir()
    write_certificate(renewed, LOOPBACK)
    after = (renewed / "cert.pem").read_text()
    tls = {"tls_cert": str(files["cert.pem"]), "tls_key": str(files["key.pem"])}
    with _TlsServer(tmp_path, {"server": tls}) as server:
        context = ssl.create_default_context(cafile=str(files["cert.pem"]))
        with closing(HTTPSConnection(*server.address, timeout=20, context=context)) as connected:
            _ask_for_health(connected)

            files["cert.pem"].write_text(after[: len(after) // 2])
            _wait_for_log(
                server,
                "cannot load the new TLS certificate, so the previous certificate stays in use",
                process_count=2,
            )
            assert {_shown(server) for _ in range(8)} == {before}

            files["cert.pem"].write_text(after)
            files["key.pem"].write_text((renewed / "key.pem").read_text())
            _wait_for_log(server, "reloaded the certificate", process_count=2)
            assert {_shown(server) for _ in range(8)} == {after}

            _ask_for_health(connected)


def _ask_for_health(connection: HTTPSConnection) -> None:
    connection.request("GET", "/minio/health/live")
    answer = connection.getresponse()
    answer.read()
    assert answer.status == 200


@pytest.mark.parametrize("is_cleared", [True, False])
def test_a_gateway_that_starts_during_a_renewal_waits_for_it(tmp_path, is_cleared) -> None:
    """The other gateway serves meanwhile, and the server can be stopped."""
    write_certificate(tmp_path, LOOPBACK)
    certificate = tmp_path / "cert.pem"
    whole = certificate.read_text()
    tls = {"tls_cert": str(certificate), "tls_key": str(tmp_path / "key.pem")}
    with _TlsServer(tmp_path, {"server": tls}) as server:
        certificate.write_text(whole[: len(whole) // 2])

        os.kill(server.pids("gateway")[0], signal.SIGKILL)

        _wait_for_log(server, "the gateway is waiting for a usable certificate", process_count=1)
        assert {_shown(server) for _ in range(8)} == {whole}
        if is_cleared:
            certificate.write_text(whole)
            _wait_for_log(server, "a process is ready", process_count=1)
        assert server.stop() == 0
        assert server.log_path.read_text().count("a process ended") == 1


def test_buckets_are_replicated_over_tls(server: _TlsServer, tmp_path: Path) -> None:
    """To whom the settings trust, and to nobody else."""
    certificate = str(server.directory / "cert.pem")
    target = {
        "name": "trusted",
        "url": server.endpoint.replace("http://", "https://"),
        "access_key": ALICE.access_key,
        "secret_key": ALICE.secret_key,
    }
    targets = [{**target, "ca_file": certificate}, {**target, "name": "unknown"}]
    there = _client(server, certificate)
    with RucketProcess(tmp_path, {"replication": {"targets": targets}}) as source:
        here = s3_client(Target(source.endpoint, source.region, ROOT, ALICE), ROOT)
        for client, bucket in ((here, "trusting"), (there, "trusted"), (there, "unknown")):
            client.create_bucket(Bucket=bucket)
            versioning = {"Status": "Enabled"}
            client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=versioning)
        rules = [
            {
                "ID": name,
                "Priority": priority,
                "Filter": {"Prefix": name},
                "Status": "Enabled",
                "DeleteMarkerReplication": {"Status": "Disabled"},
                "Destination": {"Bucket": f"arn:aws:s3:{name}::{name}"},
            }
            for priority, name in enumerate(("trusted", "unknown"))
        ]
        configuration = {"Role": "any", "Rules": rules}
        here.put_bucket_replication(Bucket="trusting", ReplicationConfiguration=configuration)
        for key in ("unknown", "trusted"):
            here.put_object(Bucket="trusting", Key=key, Body=b"data")

        for _ in range(300):
            status = here.head_object(Bucket="trusting", Key="trusted")["ReplicationStatus"]
            if status == "COMPLETED" and "CERTIFICATE_VERIFY_FAILED" in source.log_path.read_text():
                break
            time.sleep(0.1)

        assert there.get_object(Bucket="trusted", Key="trusted")["Body"].read() == b"data"
        status = here.head_object(Bucket="trusting", Key="unknown")["ReplicationStatus"]
        assert status == "PENDING"
        assert there.list_objects_v2(Bucket="unknown")["KeyCount"] == 0


@pytest.mark.parametrize(
    ("offered", "chosen"),
    [
        ("TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256"),
        ("TLS_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384"),
        ("TLS_CHACHA20_POLY1305_SHA256", "TLS_CHACHA20_POLY1305_SHA256"),
    ],
)
def test_the_server_chooses_the_cheapest_offered_cipher_suite(server, offered, chosen):
    context = ssl.create_default_context(cafile=server.directory / "cert.pem")
    context.set_ciphersuites(offered)

    with context.wrap_socket(
        socket.create_connection(server.address), server_hostname=LOOPBACK
    ) as connection:
        assert connection.cipher()[0] == chosen
