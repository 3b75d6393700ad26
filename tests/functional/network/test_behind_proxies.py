"""Clients behind a real nginx and a real HAProxy, configured as the manual says."""

from __future__ import annotations

import json
import re
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from botocore import auth
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.certificates import write_certificate
from tests.support.clients import boto_client, s3_client
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, free_ports

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "proxies.md"
PROXY = "127.0.8.1"
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def _example(program, replacements):
    text = re.search(rf"```{program}\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    return text


def _nginx(directory, port, server):
    block = _example(
        "nginx",
        {
            "listen 443": f"listen 127.0.0.1:{port}",
            "/etc/nginx/s3.crt": f"{directory}/cert.pem",
            "/etc/nginx/s3.key": f"{directory}/key.pem",
            "http://10.0.0.11:9000;": f"{server.endpoint}; proxy_bind {PROXY};",
        },
    )
    paths = "".join(f"{name}_temp_path {directory}/{name};" for name in _TEMPORARY)
    (directory / "proxy.conf").write_text(
        f"daemon off; master_process off; pid {directory}/nginx.pid; events {{}}\n"
        f"http {{ access_log off; {paths}\n{block}}}"
    )
    return ["-e", "stderr", "-c", f"{directory}/proxy.conf"]


def _haproxy(directory, port, server):
    pem = directory / "both.pem"
    pem.write_text((directory / "cert.pem").read_text() + (directory / "key.pem").read_text())
    section = _example(
        "haproxy",
        {
            "bind :443": f"bind 127.0.0.1:{port}",
            "/etc/haproxy/s3.pem": str(pem),
            "10.0.0.11:9000": f"127.0.0.1:{server.address[1]} source {PROXY}",
        },
    )
    (directory / "proxy.conf").write_text(f"global\n    maxconn 50\n{section}")
    return ["-db", "-f", f"{directory}/proxy.conf"]


def _listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def _through(program, directory, server):
    write_certificate(directory, "127.0.0.1")
    (port,) = free_ports(1)
    arguments = {"nginx": _nginx, "haproxy": _haproxy}[program](directory, port, server)
    with subprocess.Popen([f"/usr/sbin/{program}", *arguments]) as process:
        try:
            wait_until(lambda: process.poll() is not None or _listens(port), "the proxy listens")
            yield boto_client(
                server,
                "s3",
                endpoint_url=f"https://127.0.0.1:{port}",
                verify=str(directory / "cert.pem"),
                config=Config(s3={"addressing_style": "path"}),
            )
        finally:
            process.kill()


def _forge(request, **_):
    request.headers["X-Forwarded-For"] = "192.0.2.7"
    request.headers["X-Forwarded-Proto"] = "https"
    request.headers["X-Forwarded-Tls-Version"] = "TLSv1"


@pytest.mark.parametrize("program", ["nginx", "haproxy"])
@pytest.mark.slow
def test_policies_and_customer_keys_see_the_client(program, tmp_path, monkeypatch):
    if not Path(f"/usr/sbin/{program}").exists():
        pytest.skip(f"{program} is not installed")
    unsigned = [name for name in auth.SIGNED_HEADERS_BLACKLIST if name != "expect"]
    monkeypatch.setattr(auth, "SIGNED_HEADERS_BLACKLIST", unsigned)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::tls/*"}
    conditions = [
        {"Bool": {"aws:SecureTransport": "false"}},
        {"NotIpAddress": {"aws:SourceIp": "127.0.0.1/32"}},
        {"NumericLessThan": {"s3:TlsVersion": "1.2"}},
        {"Null": {"s3:TlsVersion": "true"}},
    ]
    policy = {"Statement": [{**deny, "Condition": each} for each in conditions]}
    config = {"server": {"proxy_networks": [PROXY], "workers": 1}}
    with RucketProcess(tmp_path, config) as server, _through(program, tmp_path, server) as s3:
        direct = s3_client(server, ROOT)
        for client in (s3, direct):
            client.meta.events.register("before-send.s3.*", _forge)
        s3.create_bucket(Bucket="tls")
        s3.put_bucket_policy(Bucket="tls", Policy=json.dumps(policy))
        name = {"Bucket": "tls", "Key": "a//b c"}
        key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}

        s3.put_object(**name, **key, Body=b"secret")
        assert s3.get_object(**name, **key)["Body"].read() == b"secret"
        name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]
        parts = [{"PartNumber": 1, "ETag": s3.upload_part(**name, PartNumber=1, Body=b"x")["ETag"]}]
        done = s3.complete_multipart_upload(**name, MultipartUpload={"Parts": parts})
        assert done["Location"].startswith(s3.meta.endpoint_url)
        with pytest.raises(ClientError, match="AccessDenied"):
            direct.put_object(Bucket="tls", Key="plain", Body=b"x")
