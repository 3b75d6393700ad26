"""Members talk to each other over real sockets; nobody else gets a word in."""

from __future__ import annotations

import asyncio
import socket
import ssl
import zlib
from contextlib import ExitStack, closing, suppress
from typing import TYPE_CHECKING

import pytest
import uvloop

from rucket.model.encoding.bind_address import NOWHERE
from rucket.net.cluster.member_handshake import MEMBER_FEATURE_LEVEL, encode_member_hello
from rucket.net.cluster.member_identity import MemberIdentity, server_name
from rucket.net.cluster.member_sockets import (
    CONNECTIONS_PER_MEMBER_MAX,
    HANDSHAKES_MAX,
    Address,
    MemberListener,
    MemberSockets,
)
from rucket.ports.transport import MESSAGE_SIZE_BYTES_MAX, Connection, ConnectionLostError
from rucket.runtime.system import SystemClock
from tests.support.polling import wait_until_async

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

SECRET = "0123456789abcdef" * 2
HOST = "127.0.0.1"
WAIT_S_MAX = 20.0
MIB = 1024 * 1024
HELLO = encode_member_hello()


class _Region:
    """Members on ports of this machine that the system chose, and whom they refuse."""

    def __init__(self) -> None:
        self.addresses: dict[str, Address] = {}
        self.refused_reasons: list[str] = []
        self.stack = ExitStack()

    def refused(self, reason: str) -> None:
        self.refused_reasons.append(reason)

    def member(self, name: str, secret: str = SECRET, timeout_s: float = 10.0) -> MemberSockets:
        identity = MemberIdentity(name, secret, SystemClock())
        bind = self.addresses.get(name, (HOST, 0))
        return MemberSockets(identity, self.addresses, bind, self, timeout_s)

    async def listen(self, name: str, timeout_s: float = 10.0) -> MemberListener:
        """Has a member answer each message with its sender's name and what it was."""
        listener = await self.member(name, timeout_s=timeout_s).listen(_response_for)
        self.addresses[name] = (HOST, listener.port)
        return listener

    async def until_refused(self, reason: str) -> None:
        await wait_until_async(lambda: reason in self.refused_reasons, reason)

    async def open_tls(self, name: str, *sent: bytes) -> asyncio.StreamWriter:
        """What a member with a defect could send."""
        tls = MemberIdentity("b", SECRET, SystemClock()).client
        _, writer = await asyncio.open_connection(
            *self.addresses[name], ssl=tls, server_hostname=server_name(name)
        )
        self.stack.callback(writer.close)
        self.stack.callback(writer.transport.abort)
        writer.write(b"".join(sent))
        return writer

    async def open(self) -> asyncio.StreamWriter:
        """Whoever finds the port of `a`."""
        _, writer = await asyncio.open_connection(*self.addresses["a"])
        self.stack.callback(writer.close)
        self.stack.callback(writer.transport.abort)
        return writer


async def _response_for(connection: Connection, member: str) -> None:
    while True:
        for message in await connection.receive():
            connection.send(member.encode() + b" " + _brief(message))


def _brief(message: bytes) -> bytes:
    """A large one by size and check."""
    return message if len(message) < MIB else b"%d %d" % (len(message), zlib.crc32(message))


async def _send_request(connection: Connection, *messages: bytes) -> list[bytes]:
    for message in messages:
        connection.send(message)
    answers: list[bytes] = []
    while len(answers) < len(messages):
        answers += await connection.receive()
    return answers


def _framed(message: bytes) -> bytes:
    return len(message).to_bytes(4, "little") + message


def _run(
    scenario: Callable[[_Region], Awaitable[None]],
    new_loop: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop,
) -> None:
    async def run() -> None:
        async with asyncio.timeout(WAIT_S_MAX):
            region = _Region()
            with region.stack:
                await scenario(region)

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(run())


@pytest.mark.parametrize(
    ("new_loop", "size_bytes"),
    [(asyncio.new_event_loop, MIB), (uvloop.new_event_loop, 60 * MIB)],
    ids=["asyncio", "uvloop"],
)
def test_messages_arrive_in_order_whatever_their_size(
    new_loop: Callable[[], asyncio.AbstractEventLoop], size_bytes: int
) -> None:
    """Each side knows who the other one is, and what it knows."""
    large = bytes(range(256)) * (size_bytes // 256)

    async def scenario(region: _Region) -> None:
        with closing(await region.listen("a")):
            member = region.member("b")
            region.addresses["b"] = (HOST, 0)
            connection = await member.connect("a")

            answers = await _send_request(
                connection, b"1", b"", large, *map(b"%d".__mod__, range(1000))
            )

            connection.close()
            assert answers[:2] == [b"b 1", b"b "]
            assert answers[2] == b"b " + _brief(large)
            assert answers[3:] == [b"b %d" % number for number in range(1000)]
            assert member.feature_levels == {"a": MEMBER_FEATURE_LEVEL}

    _run(scenario, new_loop)


async def _speak_http(region: _Region) -> None:
    (await region.open()).write(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")


async def _come_with_another_secret(region: _Region) -> None:
    with pytest.raises(ConnectionLostError, match=r"the peer has a different cluster\.secret"):
        await region.member("b", SECRET[1:]).connect("a")


async def _come_as_a_stranger(region: _Region) -> None:
    with pytest.raises(ConnectionLostError, match="see its log"):
        await region.member("stranger").connect("a")


async def _look_for_another_member(region: _Region) -> None:
    region.addresses["c"] = region.addresses["a"]
    with pytest.raises(ConnectionLostError, match="another node has this address"):
        await region.member("b").connect("c")


async def _speak_another_version(region: _Region) -> None:
    await region.open_tls("a", _framed(HELLO[:4] + b"\2\0" + HELLO[6:]))


async def _speak_another_protocol(region: _Region) -> None:
    await region.open_tls("a", _framed(b"RKTC" + HELLO[4:]))


async def _say_nothing(region: _Region) -> None:
    await region.open()


async def _say_no_hello(region: _Region) -> None:
    await region.open_tls("a")


async def _announce_too_much(region: _Region) -> None:
    size = (MESSAGE_SIZE_BYTES_MAX + 1).to_bytes(4, "little")
    await region.open_tls("a", _framed(HELLO), size)


async def _break_off(region: _Region) -> None:
    (await region.open_tls("a", _framed(HELLO), _framed(b"message")[:-1])).close()


async def _connect_too_often(region: _Region) -> None:
    member = region.member("b")
    first, *others = [await member.connect("a") for _ in range(CONNECTIONS_PER_MEMBER_MAX + 1)]
    with pytest.raises(ConnectionLostError):
        await first.receive()
    for each in others:
        assert await _send_request(each, b"x") == [b"b x"]
        each.close()


@pytest.mark.parametrize(
    ("come", "reason"),
    [
        (_speak_http, "no_tls"),
        (_come_with_another_secret, "wrong_secret"),
        (_come_as_a_stranger, "unknown_member"),
        (_look_for_another_member, "wrong_secret"),
        (_speak_another_version, "unknown_version"),
        (_speak_another_protocol, "unknown_version"),
        (_say_nothing, "silent"),
        (_say_no_hello, "silent"),
        (_announce_too_much, "oversize_message"),
        (_break_off, "truncated_message"),
        (_connect_too_often, "too_many"),
    ],
)
def test_who_is_refused_is_counted_and_keeps_nobody_away(
    come: Callable[[_Region], Coroutine[None, None, None]],
    reason: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The log says why, once."""

    async def scenario(region: _Region) -> None:
        with closing(await region.listen("a", timeout_s=0.3 if reason == "silent" else 10.0)):
            region.addresses["b"] = (HOST, 0)
            for _ in range(2):
                region.refused_reasons.clear()
                await come(region)
                await region.until_refused(reason)
                assert region.refused_reasons == [reason]

            assert await _send_request(await region.member("b").connect("a"), b"still") == [
                b"b still"
            ]

    _run(scenario)

    assert caplog.text.count("refused a cluster connection from 127.0.0.1") == 1


def test_a_peer_that_gave_up_on_a_frozen_node_is_not_reported_for_its_secret():
    async def scenario(region):
        with closing(await region.listen("a")):
            region.addresses["b"] = (HOST, 0)
            hello = ssl.MemoryBIO()
            tls = MemberIdentity("b", SECRET, SystemClock()).client
            with pytest.raises(ssl.SSLWantReadError):
                tls.wrap_bio(
                    ssl.MemoryBIO(), hello, server_hostname=server_name("a")
                ).do_handshake()
            # These calls block the listener's event loop until the peer has disconnected.
            with socket.create_connection(region.addresses["a"]) as peer:
                peer.sendall(hello.read())

            with closing(await region.member("b").connect("a")) as connection:
                assert await _send_request(connection, b"thawed") == [b"b thawed"]

            assert region.refused_reasons == []

    _run(scenario)


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_only_a_peer_that_rejects_the_certificate_is_reported_for_its_secret(new_loop):
    async def scenario(region):
        with closing(await region.listen("a")):
            region.addresses["b"] = (HOST, 0)
            hello = ssl.MemoryBIO()
            tls = MemberIdentity("b", SECRET, SystemClock()).client
            with pytest.raises(ssl.SSLWantReadError):
                tls.wrap_bio(
                    ssl.MemoryBIO(), hello, server_hostname=server_name("a")
                ).do_handshake()
            # To the listener, this peer has timed out while one of the two nodes was frozen.
            reader, writer = await asyncio.open_connection(*region.addresses["a"])
            writer.write(hello.read())
            assert await reader.read(1)
            writer.write_eof()
            await reader.read()
            writer.close()
            with closing(await region.member("b").connect("a")) as connection:
                assert await _send_request(connection, b"thawed") == [b"b thawed"]
            assert region.refused_reasons == []

            await _come_with_another_secret(region)
            await region.until_refused("wrong_secret")

    _run(scenario, new_loop)


def test_a_proxy_that_closes_the_connection_is_reported_with_a_reason():
    async def close(reader, writer):
        await reader.read(MIB)
        writer.close()

    async def scenario(region):
        async with await asyncio.start_server(close, HOST, 0) as proxy:
            region.addresses["a"] = proxy.sockets[0].getsockname()
            with pytest.raises(ConnectionLostError, match="closed during the handshake"):
                await region.member("b").connect("a")

    _run(scenario)


def test_a_flood_of_silent_connections_keeps_no_member_away() -> None:
    """Whoever waits longest makes room."""

    async def scenario(region: _Region) -> None:
        with closing(await region.listen("a")), ExitStack() as stack:
            region.addresses["b"] = (HOST, 0)
            for _ in range(2 * HANDSHAKES_MAX):
                stack.enter_context(socket.create_connection(region.addresses["a"]))
            connection = await region.member("b").connect("a")

            assert await _send_request(connection, b"x") == [b"b x"]
            assert len(region.refused_reasons) >= HANDSHAKES_MAX
            assert set(region.refused_reasons) == {"too_many"}

    _run(scenario)


def test_a_member_that_reads_nothing_is_cut_off() -> None:
    """In the time that it has, however little waits for it."""

    async def scenario(region: _Region) -> None:
        ended = asyncio.Event()

        async def send_much(connection: Connection, _member: str) -> None:
            connection.send(bytes(32 * MIB))
            with suppress(ConnectionLostError):
                await connection.receive()
            ended.set()

        region.addresses["b"] = (HOST, 0)
        with closing(await region.member("a", timeout_s=0.5).listen(send_much)) as listener:
            region.addresses["a"] = (HOST, listener.port)
            writer = await region.open_tls("a", _framed(HELLO))
            writer.transport.pause_reading()

            await ended.wait()

    _run(scenario)


def test_a_member_comes_back_after_a_restart() -> None:
    """At once, to the same port; who was connected stays so until then."""

    async def scenario(region: _Region) -> None:
        region.addresses["b"] = (HOST, 0)
        member = region.member("b")
        listener = await region.listen("a")
        before = await member.connect("a")
        listener.close()
        listener.close()

        with pytest.raises(ConnectionLostError, match="Connect"):
            await member.connect("a")
        assert await _send_request(before, b"x") == [b"b x"]

        with closing(await region.listen("a")):
            after = await member.connect("a")
            assert await _send_request(after, b"y") == [b"b y"]

    _run(scenario)


def test_a_member_that_does_not_answer_is_given_up() -> None:
    """It may hang, or be behind a firewall."""

    async def scenario(region: _Region) -> None:
        with socket.create_server((HOST, 0)) as hanging:
            region.addresses["a"] = hanging.getsockname()
            with pytest.raises(ConnectionLostError, match=r"no response within 0\.2 s"):
                await region.member("b", timeout_s=0.2).connect("a")

    _run(scenario)


def test_every_address_of_a_name_is_tried():
    async def scenario(region):
        with closing(await region.listen("a")):
            port = region.addresses["a"][1]
            region.addresses |= {"a": ("a.invalid", port), "b": (HOST, 0)}
            kind = socket.AF_INET, socket.SOCK_STREAM, 0, ""

            async def resolve(*_, **__):
                return [(*kind, ("127.0.0.2", port)), (*kind, (HOST, port))]

            asyncio.get_running_loop().getaddrinfo = resolve
            with closing(await region.member("b").connect("a")) as connection:
                assert await _send_request(connection, b"found") == [b"b found"]

    _run(scenario, asyncio.new_event_loop)


def test_a_node_without_an_address_is_not_reported_with_the_placeholder():
    async def scenario(region):
        region.addresses["a"] = (NOWHERE.host, NOWHERE.port)
        with pytest.raises(ConnectionLostError, match=r"node a: its address is unknown$"):
            await region.member("b").connect("a")

    _run(scenario)
