"""A TCP relay on loopback that delays and paces the traffic between two real regions."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from tests.support.regions import NAMES
from tests.support.server import LOOPBACK

if TYPE_CHECKING:
    from contextlib import ExitStack

    from tests.support.regions import Regions

_CHUNK_BYTES = 8 * 1024


class SlowLink:
    """Relays all calls between two regions. Create the link before the regions start.

    Attributes:
        pause_s: The delay before each chunk of up to 8 KiB. A small message waits once, and a large
            message waits many times. Connections do not delay each other.
    """

    def __init__(self, pair: Regions, stack: ExitStack) -> None:
        self.pause_s = 0.0
        direct = dict(place.split("=") for place in pair.geo["regions"])
        relayed = {name: self._listen(address, stack) for name, address in direct.items()}
        for name in NAMES:
            addresses = {**relayed, name: direct[name]}
            places = [f"{region}={address}" for region, address in addresses.items()]
            pair.servers[name].config["geo"] = {**pair.geo, "regions": places}

    def _listen(self, target: str, stack: ExitStack) -> str:
        listener = stack.enter_context(socket.create_server((LOOPBACK, 0)))
        stack.callback(_shut_down, listener)
        port = int(target.rpartition(":")[2])
        threading.Thread(target=self._accept, args=(listener, port), daemon=True).start()
        return f"{LOOPBACK}:{listener.getsockname()[1]}"

    def _accept(self, listener: socket.socket, port: int) -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self._relay, args=(client, port), daemon=True).start()

    def _relay(self, client: socket.socket, port: int) -> None:
        with client, suppress(OSError), socket.create_connection((LOOPBACK, port)) as server:
            responses = threading.Thread(target=self._copy, args=(server, client), daemon=True)
            responses.start()
            self._copy(client, server)
            responses.join()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while chunk := source.recv(_CHUNK_BYTES):
                time.sleep(self.pause_s)
                target.sendall(chunk)
        _shut_down(target)


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
