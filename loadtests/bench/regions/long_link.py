"""A network link that delays, drops and paces real IP packets.

A delaying proxy acknowledges data at once, which hides TCP's slow start, its window and its
reaction to loss. This link routes packets through a TUN device instead. The link swaps the source
and destination addresses of each packet, so a connection to a far address reaches the server that
listens on the same port of the loopback address. The swap leaves all checksums valid.

The device accepts segments of up to 64 KiB, as a network card with offloading does. A loss drops
the whole segment, and its probability is that of losing any of the segment's packets.
"""

import fcntl
import multiprocessing
import os
import random
import select
import shutil
import socket
import struct
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError

FAR = ("198.18.0.1", "198.18.0.2")
"""The address at which each of the two sites is reached from the other site."""

_DEVICE = "far"
# Source: linux/if_tun.h and linux/virtio_net.h.
_TUNSETIFF, _TUNSETOFFLOAD = 0x400454CA, 0x400454D0
_IFF_TUN, _IFF_NO_PI, _IFF_VNET_HDR = 0x0001, 0x1000, 0x4000
_TUN_F_CSUM, _TUN_F_TSO4 = 0x01, 0x02
_IP = 10  # The offset of the IP header, which follows a virtio_net_hdr.
_SOURCE, _DESTINATION, _TCP = _IP + 12, _IP + 16, _IP + 20
_IPV4_WITHOUT_OPTIONS, _SYN, _ACK = 0x45, 0x02, 0x10
_MTU_BYTES, _SEGMENT_BYTES_MAX = 1500, 65536 + _IP
_QUEUE_S_MAX = 0.25
_SECOND_SITE = socket.inet_aton(FAR[1])


@dataclass(frozen=True, slots=True)
class LinkShape:
    """The properties of a link. A rate of None means that only the CPU limits the link."""

    round_trip_ms: float
    loss_percent: float = 0.0
    bits_per_s: float | None = None

    def __str__(self) -> str:
        parts = [f"{self.round_trip_ms:g} ms"]
        parts += [f"{self.loss_percent:g}% loss"] if self.loss_percent else []
        parts += [f"{self.bits_per_s / 1e6:g} Mbit/s"] if self.bits_per_s else []
        return ", ".join(parts)


class Direction:
    """The segments that travel in one direction. A full queue drops segments, as a router does."""

    def __init__(self, shape: LinkShape, seed: int) -> None:
        self._shape = shape
        self._random = random.Random(seed)
        self._busy_until_s = 0.0
        self.segments: deque[tuple[float, bytes]] = deque()

    def accept(self, segment: bytes, now_s: float) -> None:
        """Queue a segment with its time of arrival, unless the segment is lost."""
        shape, size_bytes = self._shape, len(segment) - _IP
        packet_count = -(-size_bytes // _MTU_BYTES)
        if self._random.random() < packet_count * shape.loss_percent / 100:
            return
        sent_s = now_s
        if shape.bits_per_s:
            if self._busy_until_s - now_s > _QUEUE_S_MAX:
                return
            sent_s = max(now_s, self._busy_until_s) + 8 * size_bytes / shape.bits_per_s
            self._busy_until_s = sent_s
        self.segments.append((sent_s + shape.round_trip_ms / 2000, segment))


def enter_private_network(module: str, arguments: Sequence[str]) -> None:
    """Restart this program in a new network namespace, unless the program already runs in one.

    The namespace has no route to any other host, and disappears with the program.

    Raises:
        EndpointError: A required program is missing.
    """
    os.environ["PATH"] += os.pathsep + "/usr/sbin"
    if not (shutil.which("unshare") and shutil.which("ip")):
        raise EndpointError("this benchmark needs Linux with the programs `unshare` and `ip`")
    if os.environ.pop("RUCKET_BENCH_NETWORK", None) == str(os.getpid()):
        _ip("link set lo up")
        return
    user = ["--map-root-user"] if os.geteuid() else []
    command = ["unshare", "--net", *user, sys.executable, "-m", module, *arguments]
    os.execvpe(command[0], command, {**os.environ, "RUCKET_BENCH_NETWORK": str(os.getpid())})


@contextmanager
def long_link(shape: LinkShape) -> Iterator[None]:
    """Make the addresses in `FAR` reachable through a link. Call `enter_private_network` first.

    Raises:
        EndpointError: The link cannot be created.
    """
    try:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    except OSError as error:
        raise EndpointError(f"cannot open /dev/net/tun: {error}. Run as root") from error
    forwarder = multiprocessing.get_context("fork").Process(target=_forward, args=(device, shape))
    try:
        flags = _IFF_TUN | _IFF_NO_PI | _IFF_VNET_HDR
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", _DEVICE.encode(), flags))
        if not shape.bits_per_s:  # A large segment would occupy a slow link for too long.
            fcntl.ioctl(device, _TUNSETOFFLOAD, _TUN_F_CSUM | _TUN_F_TSO4)
        Path(f"/proc/sys/net/ipv4/conf/{_DEVICE}/route_localnet").write_text("1")
        _ip(f"link set {_DEVICE} txqueuelen 30000 up")
        _ip("tcp_metrics flush all")  # Linux would reuse the windows of an earlier link.
        for address in FAR:
            _ip(f"route add {address} dev {_DEVICE} src 127.0.0.1 congctl cubic")
        forwarder.start()
        yield
    finally:
        if forwarder.pid is not None:
            forwarder.kill()
            forwarder.join()
        os.close(device)


def _ip(words: str) -> None:
    result = subprocess.run(["ip", *words.split()], capture_output=True, text=True, check=False)
    if result.returncode:
        raise EndpointError(f"`ip {words}` failed: {result.stderr.strip()}")


def _forward(device: int, shape: LinkShape) -> None:
    directions = Direction(shape, seed=0), Direction(shape, seed=1)
    client_ports: set[bytes] = set()  # The source and destination ports of each connection.
    parent = os.getppid()
    while os.getppid() == parent:
        due_s = min((each.segments[0][0] for each in directions if each.segments), default=None)
        select.select([device], [], [], 1 if due_s is None else max(0, due_s - time.monotonic()))
        now_s = time.monotonic()
        for segment in _received(device):
            ports = segment[_TCP : _TCP + 4]
            if segment[_TCP + 13] & (_SYN | _ACK) == _SYN:
                client_ports.add(ports)
            source, far = segment[_SOURCE:_DESTINATION], segment[_DESTINATION:_TCP]
            swapped = b"".join((segment[:_SOURCE], far, source, memoryview(segment)[_TCP:]))
            directions[(ports in client_ports) == (far == _SECOND_SITE)].accept(swapped, now_s)
        for direction in directions:
            while direction.segments and direction.segments[0][0] <= time.monotonic():
                os.write(device, direction.segments.popleft()[1])


def _received(device: int) -> Iterator[bytes]:
    """Yield a limited number of the waiting TCP segments, so that due segments are not delayed."""
    for _ in range(256):
        try:
            segment = os.read(device, _SEGMENT_BYTES_MAX)
        except BlockingIOError:
            return
        if segment[_IP] == _IPV4_WITHOUT_OPTIONS and segment[_IP + 9] == socket.IPPROTO_TCP:
            yield segment
