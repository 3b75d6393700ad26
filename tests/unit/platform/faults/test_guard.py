"""The guard restores a region however the harness ends, and relays partition without loss."""

import socket
import threading
from multiprocessing import Pipe

import pytest

from rucket_platform.faults.guard import serve
from rucket_platform.faults.relay import relay


class HalfKilledRegion:
    def __init__(self, journal):
        self.journal = journal

    def kill(self, name):
        self.journal.write_text(f"killed {name}")
        raise OSError("half done")

    def restore(self):
        self.journal.write_text(f"{self.journal.read_text()}, restored")


@pytest.mark.parametrize("harness", ["dead", "silent"])
def test_the_region_is_restored_even_after_a_failed_action(tmp_path, harness):
    ours, theirs = Pipe()
    with ours, theirs:
        ours.send(HalfKilledRegion(tmp_path / "journal"))
        ours.send(("kill", ("eu-1",)))
        if harness == "dead":
            ours.close()
        serve(theirs, silence_s_max=0)
        assert harness == "dead" or ours.recv() == "half done"
    assert (tmp_path / "journal").read_text() == "killed eu-1, restored"


def test_a_closed_relay_holds_back_both_directions():
    is_open = threading.Event()
    is_open.set()
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        relay(("127.0.0.1", 0), listener.getsockname(), is_open) as port,
        socket.create_connection(("127.0.0.1", port)) as client,
        listener.accept()[0] as server,
    ):
        for sender, receiver in ((client, server), (server, client)):
            is_open.clear()
            sender.sendall(b"x")
            receiver.settimeout(0.1)
            with pytest.raises(TimeoutError):
                receiver.recv(1)
            is_open.set()
            receiver.settimeout(60)
            assert receiver.recv(1) == b"x"
