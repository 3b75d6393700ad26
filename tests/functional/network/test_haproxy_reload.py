"""The manual's HAProxy configuration keeps all clients in one region across a reload."""

import re
import signal
import subprocess
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException

import pytest

from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until
from tests.support.server import LOOPBACK, free_ports
from tests.support.stub_server import StubHandler, StubServer

pytestmark = pytest.mark.slow


class _Region(StubHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path.startswith("/minio/health/"):
            time.sleep(self.server.check_delay_s)
            self.respond(200 if self.server.is_healthy else 503)
        else:
            self.respond(200, self.server.name.encode())


def _region_of(connection):
    try:
        connection.request("GET", "/")
        return connection.getresponse().read().decode()
    except OSError, HTTPException:
        connection.close()
        return None


def test_a_reload_neither_returns_clients_early_nor_strands_them_in_the_backup(tmp_path):
    (port,), config = free_ports(1), tmp_path / "haproxy.cfg"
    page = (REPOSITORY / "docs/guides/proxies.md").read_text()
    text = re.search(r"```haproxy\n(global.*?)```", page, re.DOTALL)[1]
    with ExitStack() as stack:
        eu, us = (stack.enter_context(StubServer(_Region)) for _ in range(2))
        for server, name, address in ((eu, "eu", "10.0.0.11"), (us, "us", "10.1.0.11")):
            server.name, server.is_healthy, server.check_delay_s = name, server is us, 0
            server.handle_error = lambda *_: None  # HAProxy resets its connections.
            text = text.replace(f"{address}:9000", f"{LOOPBACK}:{server.server_port}")
        eu.check_delay_s = 3  # A region that lags takes this long to say so.
        config.write_text(text.replace(":443", f"{LOOPBACK}:{port}"))
        log = stack.enter_context((tmp_path / "log").open("w"))
        command = ["/usr/sbin/haproxy", "-W", "-db", "-n", "50", "-f", config]
        proxy = stack.enter_context(subprocess.Popen(command, stderr=log))
        stack.callback(proxy.terminate)

        def connect():
            return stack.enter_context(closing(HTTPConnection(LOOPBACK, port, timeout=30)))

        busy = connect()
        assert wait_until(lambda: _region_of(busy)) == "us"

        proxy.send_signal(signal.SIGUSR2)
        wait_until(lambda: (tmp_path / "log").read_text().count("Loading success") == 2)
        assert _region_of(connect()) == "us"

        eu.is_healthy, eu.check_delay_s = True, 0
        wait_until(lambda: _region_of(busy) == "eu", "the busy client returns")
        assert "missing timeouts" not in (tmp_path / "log").read_text()
