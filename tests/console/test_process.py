"""The console's settings and its process."""

import os
import signal
import ssl
from contextlib import suppress

import httpx
import pytest
from pydantic import ValidationError

from rucket.config.settings import Settings
from tests.console.client import ConsoleClient
from tests.support.certificates import write_certificate
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, free_ports

ISSUER = {"url": "https://login.example.com", "audiences": ["console"]}


def test_the_console_is_off_by_default_and_moves_no_port():
    off, on = Settings(), Settings(console={"enabled": True})

    assert not off.console.enabled
    assert on.console_url == "http://127.0.0.1:9080"
    assert off.metrics_address.port == on.metrics_address.port == 9001


def test_the_metrics_make_way_for_a_console_on_minios_port():
    settings = Settings(console={"enabled": True, "bind": "127.0.0.1:9001"})

    assert settings.metrics_address.port == 9002


@pytest.mark.parametrize(
    ("console", "message"),
    [
        ({"bind": "0.0.0.0:9080"}, "short or publicly known"),
        ({"bind": "127.0.0.1:9000"}, "console.bind and server.bind"),
        ({"public_url": "example.com/console"}, "expected a URL"),
        ({"public_url": "https://example.com/a/../b"}, "expected a URL"),
        ({"oidc": {"client_id": "console"}}, "needs both issuer and client_id"),
        ({"oidc": {"issuer": ISSUER["url"], "client_id": "other"}}, "the audience other"),
        ({"oidc": {"issuer": "https://b.example.com", "client_id": "console"}}, "auth.issuers"),
    ],
)
def test_unusable_settings_are_refused(console, message):
    with pytest.raises(ValidationError, match=message):
        Settings(
            console={"enabled": True, **console}, auth={"issuers": [ISSUER], "secret_key": "test"}
        )


@pytest.mark.parametrize(
    ("s3_url", "is_shared"),
    [("https://example.com", True), ("https://example.com:9000", False), ("", False)],
)
def test_an_origin_that_is_shared_with_the_s3_api_is_recognized(s3_url, is_shared):
    console = Settings(console={"public_url": "https://Example.com:443/console"}).console

    assert console.shares_origin_with(s3_url) is is_shared


def test_a_killed_console_is_restarted_and_keeps_its_sessions(tmp_path):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    arguments = ["--console-address", address]
    with (
        RucketProcess(tmp_path, {"server": {"workers": 1}}, arguments=arguments) as server,
        ConsoleClient(f"http://{address}") as client,
    ):
        client.sign_in()
        (pid,), gateways = server.pids("console"), server.pids("gateway")

        os.kill(pid, signal.SIGKILL)

        def is_back():
            with suppress(httpx.TransportError):
                is_new = server.pids("console") not in ([], [pid])
                return is_new and client.get("/buckets").url.path == "/buckets"

        wait_until(is_back, "the console is back")
        assert server.pids("gateway") == gateways


def test_the_console_uses_the_servers_certificate_and_secure_cookies(tmp_path):
    write_certificate(tmp_path, "127.0.0.1")
    address = f"127.0.0.1:{free_ports(1)[0]}"
    tls = {"tls_cert": str(tmp_path / "cert.pem"), "tls_key": str(tmp_path / "key.pem")}
    config = {"server": {"workers": 1, **tls}, "console": {"bind": address}}
    server = RucketProcess(tmp_path, config, arguments=["--console"])
    server.spawn()
    try:
        wait_until(lambda: '"event":"ready"' in server.log_path.read_text(), "the server is ready")
        verify = ssl.create_default_context(cafile=tls["tls_cert"])
        with ConsoleClient(f"https://{address}", verify=verify) as client:
            cookie = client.try_sign_in(ROOT.access_key, ROOT.secret_key).headers["set-cookie"]
    finally:
        server.kill()

    assert cookie.startswith("__Host-")
    assert "Secure" in cookie.split("; ")
