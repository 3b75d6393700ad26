"""A unit with ``Type=notify`` learns that the server is ready."""

import socket

import pytest

from rucket.daemon.supervising.service_manager import report_ready


@pytest.mark.parametrize("name", ["{directory}/notify", "@{directory}"])
def test_the_manager_is_told(name, tmp_path_factory, monkeypatch):
    name = name.format(directory=tmp_path_factory.mktemp("s"))
    monkeypatch.setenv("NOTIFY_SOCKET", name)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(name.replace("@", "\0"))

        report_ready()

        assert manager.recv(100, socket.MSG_DONTWAIT) == b"READY=1"
    report_ready()  # A manager that has gone away does not stop the server.
