"""Requests free their buffers at once, without the help of Python's cycle collector."""

import json
import os
import socket
import ssl
import struct
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException, HTTPSConnection
from urllib.parse import urlsplit

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support import cycle_probe
from tests.support.certificates import write_certificate
from tests.support.clients import boto_client, code_of
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import LOOPBACK, RucketProcess, start_together
from tests.support.store_modes import servers_of

_MIB = 1024 * 1024
_BODY = os.urandom(6 * _MIB)
_SIZES_BYTES = (4000, 300_000, len(_BODY))
_NAME = {"Bucket": "files", "Key": "key"}
_CONFIG = Config(signature_version="s3v4", retries={"mode": "standard", "total_max_attempts": 8})
_ROUND_COUNT_MAX = 3


class _TlsServer(RucketProcess):
    def is_ready(self):
        context = ssl.create_default_context(cafile=self.directory / "cert.pem")
        connection = HTTPSConnection(*self.address, timeout=2, context=context)
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/minio/health/ready")
            return connection.getresponse().status == 200
        return False


class _Store:
    """Servers under the probe, and the requests of a client of the first server."""

    def __init__(self, servers, directory, stack, certificate=None):
        self.servers, self._certificate = servers, certificate
        self._reports = directory / "reports"
        self._reports.mkdir()
        for server in servers:
            server.command = (sys.executable, "-P", cycle_probe.__file__, str(self._reports))
        start_together(servers, stack, 2 * WAIT_S_MAX)
        options = {"config": _CONFIG}
        if certificate:
            endpoint = servers[0].endpoint.replace("http:", "https:")
            options |= {"endpoint_url": endpoint, "verify": certificate}
        self._s3 = boto_client(servers[0], "s3", **options)
        wait_until(lambda: self._s3.create_bucket(Bucket="files"), retry_on=(ClientError,))

    def held_buffers(self, work):
        """Returns the cycles with buffers that `work` leaves each time.

        A leak repeats in every round, but the path of a timeout on a busy machine does not.
        """
        self._collect()
        for _ in range(_ROUND_COUNT_MAX):
            work()
            if not (reports := self._collect()):
                break
        return reports

    def _collect(self):
        running = {str(each.pid) for server in self.servers for each in server.processes()}
        markers = [path for path in self._reports.iterdir() if path.name in running]
        assert len(markers) >= 3, "the probe must run in every role"
        paths = [marker.with_suffix(".json") for marker in markers]
        for path in paths:
            path.unlink(missing_ok=True)
            os.kill(int(path.stem), cycle_probe.REPORT_SIGNAL)
        wait_until(lambda: all(path.exists() for path in paths), "all processes report")
        return [report for path in paths if (report := json.loads(path.read_text()))]

    def transfer(self):
        self._succeed()
        self._fail()
        self._disconnect()
        self._s3.head_object(**_NAME)

    def _succeed(self):
        s3 = self._s3
        for size_bytes in _SIZES_BYTES:
            s3.put_object(**_NAME, Body=_BODY[:size_bytes])
            assert s3.get_object(**_NAME)["Body"].read() == _BODY[:size_bytes]
        s3.copy_object(Bucket="files", Key="copy", CopySource=_NAME)
        for is_completed in (True, False):
            upload = _NAME | {"UploadId": s3.create_multipart_upload(**_NAME)["UploadId"]}
            etag = s3.upload_part(**upload, PartNumber=1, Body=_BODY)["ETag"]
            if is_completed:
                parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
                s3.complete_multipart_upload(**upload, MultipartUpload=parts)
            else:
                s3.abort_multipart_upload(**upload)

    def _fail(self):
        s3 = self._s3
        for size_bytes in _SIZES_BYTES:
            put = _NAME | {"Body": _BODY[:size_bytes]}
            assert code_of(s3.put_object, **put, ChecksumCRC32="AAAAAA==") == "BadDigest"
        assert code_of(s3.get_object, Bucket="files", Key="missing") == "NoSuchKey"
        policy = {"Bucket": "files", "Policy": "x" * 18_000}
        assert code_of(s3.put_bucket_policy, **policy) == "MalformedPolicy"

    def _disconnect(self):
        for is_reset in (False, True):
            self._send("GET", "Accept: */*", b"", is_reset=is_reset)
            for size_bytes in _SIZES_BYTES:
                half = _BODY[: size_bytes // 2]
                self._send("PUT", f"Content-Length: {size_bytes}", half, is_reset=is_reset)

    def _send(self, method, header, body, *, is_reset):
        """Starts a transfer, and closes the connection in the middle of it."""
        url = urlsplit(self._s3.generate_presigned_url(f"{method.lower()}_object", _NAME))
        sock = socket.create_connection((url.hostname, url.port), WAIT_S_MAX)
        if self._certificate:
            context = ssl.create_default_context(cafile=self._certificate)
            sock = context.wrap_socket(sock, server_hostname=LOOPBACK)
        with sock:
            lines = [f"{method} {url.path}?{url.query} HTTP/1.1", f"Host: {url.netloc}", header]
            sock.sendall("\r\n".join([*lines, "Expect: 100-continue", "", ""]).encode())
            if sock.recv(100).startswith(b"HTTP/1.1 100"):
                sock.sendall(body)
            if is_reset:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def test_finished_failed_and_aborted_transfers_over_tls_leave_no_buffers(tmp_path):
    write_certificate(tmp_path, LOOPBACK)
    tls = {"tls_cert": str(tmp_path / "cert.pem"), "tls_key": str(tmp_path / "key.pem")}
    server = _TlsServer(tmp_path, {"server": {**tls, "workers": 1}})
    with ExitStack() as stack:
        store = _Store([server], tmp_path, stack, tls["tls_cert"])

        assert store.held_buffers(store.transfer) == []


@pytest.mark.slow
@pytest.mark.parametrize("mode", [4, "cluster", "database", "regions"])
def test_transfers_and_lost_peers_leave_no_buffers(tmp_path, mode):
    with ExitStack() as stack:
        store = _Store(servers_of(mode, tmp_path, stack), tmp_path, stack)

        def work():
            store.transfer()
            for server in store.servers[1:2]:
                server.kill()
                store.transfer()
                server.start(ready_timeout_s=2 * WAIT_S_MAX)

        assert store.held_buffers(work) == []
