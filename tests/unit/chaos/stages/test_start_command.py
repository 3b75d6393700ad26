"""Tests for servers that the chaos tool starts with a user-supplied command."""

import socket

import pytest

from chaos.stages import server_stage
from rucket_platform.errors import WaitTimeout
from rucket_platform.targets.target import Account, Target


def test_a_start_timeout_reports_why_the_server_is_unusable(monkeypatch):
    monkeypatch.setattr(server_stage, "_START_TIMEOUT_S", 0)
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        target = Target("test", (endpoint,), "eu", (Account("main", "key", "secret"),))
        server = server_stage._CommandServer("sleep 600", target)
        try:
            with pytest.raises(WaitTimeout, match=f"cannot connect to a server at {endpoint}"):
                server.start()
        finally:
            server.stop()
