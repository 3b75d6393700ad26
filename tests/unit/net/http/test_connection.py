"""One connection, over a real socket."""

from __future__ import annotations

import asyncio
from random import Random
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.net.http.connection import PARTIAL_BUFFER_S
from rucket.net.http.limits import HttpLimits
from rucket.ports.asgi import ClientGoneError
from tests.unit.net.http.serving import (
    HOST,
    MIB,
    WAIT_S_MAX,
    Served,
    echo,
    put,
    read_all,
    reply,
    serve,
)

if TYPE_CHECKING:
    from rucket.ports.asgi import Receive, Scope, Send


class TestRequests:
    """What comes in."""

    def test_requests_of_one_connection_are_answered_in_order(self) -> None:
        """Even if they are all sent before the first answer."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(put(b"/1", b"one") + b"GET /2?q HTTP/1.1\r\n" + HOST + b"\r\n")
                peer.send(put(b"/3", b"x" * 3 * MIB) + put(b"/4", b"four"))

                bodies = [(await peer.answer())[2] for _ in range(4)]

                assert bodies[:2] == [b"PUT /1? one", b"GET /2?q "]
                assert bodies[2] == b"PUT /3? " + b"x" * 3 * MIB
                assert bodies[3] == b"PUT /4? four"

        serve(scenario)

    @settings(max_examples=25)
    @given(cuts=st.lists(st.integers(1, 120), max_size=12))
    def test_it_does_not_matter_how_bytes_are_split(self, cuts: list[int]) -> None:
        """Heads and bodies are what they are, in however many segments."""
        wire = (
            put(b"/a", b"body")
            + b"\r\nPOST /b HTTP/1.1\r\n"
            + HOST
            + b"transfer-encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
        )

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                position = 0
                for cut in cuts:
                    peer.send(wire[position : position + cut])
                    position += cut
                    await peer.writer.drain()
                    await asyncio.sleep(0)
                peer.send(wire[position:])

                assert (await peer.answer())[2] == b"PUT /a? body"
                assert (await peer.answer())[2] == b"POST /b? abc"
                peer.send(put(b"/c", b"more"))
                assert (await peer.answer())[2] == b"PUT /c? more"

        serve(scenario)

    @pytest.mark.parametrize("size_bytes", [1, 100_000, 6 * MIB])
    def test_requests_after_a_chunked_body_stay_intact(self, size_bytes: int) -> None:
        data, later = Random(size_bytes).randbytes(size_bytes), Random(0).randbytes(MIB)
        head = b"POST /a HTTP/1.1\r\n" + HOST + b"transfer-encoding: chunked\r\n\r\n"
        request = head + b"%x;a=b\r\n%s\r\n0\r\nx-c: d\r\n\r\n" % (size_bytes, data)

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(request + request + put(b"/b", later))

                assert (await peer.answer())[2] == b"POST /a? " + data
                assert (await peer.answer())[2] == b"POST /a? " + data
                assert (await peer.answer())[2] == b"PUT /b? " + later

        serve(scenario)

    @pytest.mark.parametrize("size_bytes", [1, 2 * MIB])
    @pytest.mark.parametrize("end", [b"\n0\r\n\r\n", b"\r\n0\r\n\n", b"\r\n0 \r\n\r\n"])
    def test_no_request_is_served_after_broken_chunks(self, size_bytes: int, end: bytes) -> None:
        head = b"POST /a HTTP/1.1\r\n" + HOST + b"transfer-encoding: chunked\r\n\r\n"

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(head + b"%x\r\n" % size_bytes + bytes(size_bytes) + end + put(b"/b", b""))

                _, headers, body = await peer.answer()

                assert (body, headers[b"connection"]) == (b"POST /a? broken off", b"close")
                assert await peer.rest() == b""

        serve(scenario)

    @pytest.mark.parametrize("first_bytes", [1, 300_000], ids=["with the headers", "later"])
    def test_the_event_loop_keeps_running_while_tiny_chunks_are_decoded(
        self, first_bytes: int
    ) -> None:
        chunk_count, iteration_counts = 10_000, []
        head = b"POST /a HTTP/1.1\r\n" + HOST + b"transfer-encoding: chunked\r\n\r\n"
        first = b"%x\r\n%s\r\n" % (first_bytes, b"a" * first_bytes)

        async def count_iterations(scope: Scope, receive: Receive, send: Send) -> None:
            echoing, count = asyncio.ensure_future(echo(scope, receive, send)), 0
            while not echoing.done():
                count += 1
                await asyncio.sleep(0)
            iteration_counts.append(count)

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                chunks = first + b"1\r\nb\r\n" * chunk_count + b"0\r\n\r\n"
                peer.send(head + chunks + put(b"/b", b"next"))
                peer.writer.write_eof()

                body = b"a" * first_bytes + b"b" * chunk_count
                assert (await peer.answer())[2] == b"POST /a? " + body
                assert (await peer.answer())[2] == b"PUT /b? next"

        serve(scenario, count_iterations)

        assert iteration_counts[0] >= chunk_count // 512

    def test_a_chunked_http_1_0_request_ends_the_connection(self) -> None:
        head = b"POST /a HTTP/1.0\r\nconnection: keep-alive\r\ntransfer-encoding: chunked\r\n\r\n"

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(head + b"1\r\na\r\n0\r\n\r\n" + put(b"/b", b"hidden"))

                _, headers, body = await peer.answer()

                assert (body, headers[b"connection"]) == (b"POST /a? a", b"close")
                assert await peer.rest() == b""

        serve(scenario)

    def test_a_blank_line_may_come_by_itself(self) -> None:
        """Some clients send one behind a body, and their next request later."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(put(b"/a", b"body") + b"\r\n")
                assert (await peer.answer())[2] == b"PUT /a? body"
                peer.send(b"\r\n")
                await asyncio.sleep(0.01)
                peer.send(put(b"/b", b"more"))
                assert (await peer.answer())[2] == b"PUT /b? more"

        serve(scenario)

    @pytest.mark.parametrize(
        ("sent", "said"),
        [
            (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", b"TLS"),
            (b"\x16", b"TLS"),
            (b"\r\n\r\n\x00\r\nQUIT\n", b"HTTP"),
            (b"\x80\x2e\x01", b"HTTP"),
            (b"GET / HTTP/1.1\nhost: x\n\n", b"CR LF"),
        ],
        ids=["tls", "one-byte-of-tls", "proxy-protocol", "ssl-2", "bare-line-feeds"],
    )
    def test_another_protocol_is_answered_at_once(
        self, sent: bytes, said: bytes, caplog: pytest.LogCaptureFixture
    ) -> None:
        """Its client waits for an answer, and would until the time for a head is over."""

        async def scenario(served: Served) -> None:
            for _ in range(2):
                async with served.peer() as peer:
                    peer.send(sent)
                    status, _, body = await peer.answer()

                    assert (status, said in body) == (400, True)
                    assert await peer.rest() == b""

        serve(scenario, limits=HttpLimits(8, 8192, head_timeout_s=3600.0, send_timeout_s=10.0))

        assert caplog.text.count("http://") == (1 if said == b"TLS" else 0)

    @settings(max_examples=25)
    @given(garbage=st.binary(min_size=1, max_size=300))
    def test_garbage_is_answered_or_hung_up_on(self, garbage: bytes) -> None:
        """And the server serves on."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(garbage + b"\r\n\r\n")
                peer.writer.write_eof()
                answer = await peer.rest()
                assert answer == b"" or answer.startswith(b"HTTP/1.1 ")
            async with served.peer() as peer:
                peer.send(put(b"/a", b"body"))
                assert (await peer.answer())[0] == 200

        serve(scenario)

    def test_a_head_that_is_not_understood_is_answered(self) -> None:
        """With the reason, and the connection ends."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n\r\n")

                status, headers, body = await peer.answer()

                assert (status, body) == (400, b"A request must have exactly one Host header.")
                assert headers[b"connection"] == b"close"
                assert await peer.rest() == b""

        serve(scenario)

    def test_a_path_comes_decoded_and_as_it_was_sent(self) -> None:
        """As ASGI has it: who routes by it wants the one, who verifies signatures the other."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del receive
            await reply(send, scope["path"].encode() + b" " + scope["raw_path"])

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                for path, decoded in ((b"/a%40%C3%BC%2Fb", "/a@\u00fc/b"), (b"/a-b", "/a-b")):
                    peer.send(b"GET %s?x=%%40 HTTP/1.1\r\n" % path + HOST + b"\r\n")
                    assert (await peer.answer())[2] == decoded.encode() + b" " + path

        serve(scenario, application)

    def test_a_slow_body_is_handed_over_as_it_comes(self) -> None:
        """Who judges how slow is too slow has to see what there is."""
        pieces: list[bytes] = []

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope
            message = await receive()
            pieces.append(bytes(message["body"]))
            await read_all(receive)
            await reply(send, b"")

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(put(b"/", b"")[:-5] + b"9\r\n\r\nabc")
                async with asyncio.timeout(WAIT_S_MAX):
                    while not pieces:
                        await asyncio.sleep(PARTIAL_BUFFER_S / 4)
                peer.send(b"defghi")
                assert (await peer.answer())[0] == 200

        serve(scenario, application)
        assert pieces == [b"abc"]

    @pytest.mark.parametrize(
        "wire",
        [
            put(b"/", b"x" * 100)[:-1],
            b"PUT / HTTP/1.1\r\n" + HOST + b"transfer-encoding: chunked\r\n\r\n5\r\nab",
            b"PUT / HTTP/1.1\r\n" + HOST + b"transfer-encoding: chunked\r\n\r\nzz\r\n",
        ],
        ids=["too-short", "chunk-too-short", "no-chunk"],
    )
    def test_a_body_that_breaks_off_is_seen_to(self, wire: bytes) -> None:
        """It is never taken for a whole one; who has only stopped sending gets an answer."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(wire)
                peer.writer.write_eof()

                assert (await peer.answer())[2].endswith(b" broken off")

        serve(scenario)

    def test_who_waits_to_be_asked_is_asked_when_the_body_is_wanted(self) -> None:
        """Not before."""
        may_read = asyncio.Event()

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            await may_read.wait()
            await echo(scope, receive, send)

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(
                    b"PUT / HTTP/1.1\r\n"
                    + HOST
                    + b"expect: 100-continue\r\ncontent-length: 2\r\n\r\n"
                )
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0.1):
                        await peer.reader.read(1)
                may_read.set()
                async with asyncio.timeout(WAIT_S_MAX):
                    asked = await peer.reader.readuntil(b"\r\n\r\n")
                peer.send(b"ab")

                assert asked == b"HTTP/1.1 100 Continue\r\n\r\n"
                assert (await peer.answer())[2] == b"PUT /? ab"

        serve(scenario, application)


class TestAnswers:
    """What goes out."""

    def test_an_answer_has_a_date(self) -> None:
        """As RFC 9110 wants it."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(put(b"/", b""))
                assert (await peer.answer())[1][b"date"].endswith(b" GMT")

        serve(scenario)

    def test_an_answer_to_head_has_no_body(self) -> None:
        """Though it says how long that would be."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            await send(
                {
                    "type": "http.response.start",
                    "status": 200,
                    "headers": [(b"content-length", b"77")],
                }
            )
            await send({"type": "http.response.body"})

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                for _ in range(2):
                    peer.send(b"HEAD / HTTP/1.1\r\n" + HOST + b"\r\n")
                    status, headers, _ = await peer.answer(has_body=False)
                    assert (status, headers[b"content-length"]) == (200, b"77")

        serve(scenario, application)

    @pytest.mark.parametrize("ending", [b"connection: close\r\n", b""])
    def test_a_connection_ends_when_the_client_wants_it(self, ending: bytes) -> None:
        """HTTP/1.0 ends by itself."""
        version = b"1.1" if ending else b"1.0"

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/%s\r\n" % version + HOST + ending + b"\r\n")
                assert (await peer.answer())[1][b"connection"] == b"close"
                assert await peer.rest() == b""

        serve(scenario)

    def test_an_old_client_can_keep_its_connection(self) -> None:
        """It is told so."""

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                for _ in range(2):
                    peer.send(b"GET / HTTP/1.0\r\nconnection: keep-alive\r\n\r\n")
                    assert (await peer.answer())[1][b"connection"] == b"keep-alive"

        serve(scenario)

    def test_a_whole_answer_may_be_one_message(self) -> None:
        """As most are."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            start = {"status": 200, "headers": [(b"content-length", b"3")], "body": b"abc"}
            await send({"type": "http.response.start", **start})

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                for _ in range(2):
                    peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                    status, _, body = await peer.answer()
                    assert (status, body) == (200, b"abc")

        serve(scenario, application)

    @pytest.mark.parametrize("sent", [b"x" * 9, b"x" * 11])
    def test_an_answer_of_another_length_than_promised_breaks_off(
        self, sent: bytes, caplog: pytest.LogCaptureFixture
    ) -> None:
        """So that no client takes it for whole, or the next one for a part of it."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            start = {"status": 200, "headers": [(b"content-length", b"10")]}
            await send({"type": "http.response.start", **start})
            await send({"type": "http.response.body", "body": sent, "more_body": False})

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                    await peer.answer()

        serve(scenario, application)
        assert "does not match its content length" in caplog.text

    @pytest.mark.parametrize("line_end", [b"\r\n", b"\n", b"\r"])
    def test_no_header_can_smuggle_another_in(
        self, line_end: bytes, caplog: pytest.LogCaptureFixture
    ) -> None:
        """A line end in a value breaks the answer off."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            await reply(send, b"", [(b"x-a", b"b" + line_end + b"set-cookie: c")])

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                    await peer.answer()

        serve(scenario, application)
        assert "contains a line break" in caplog.text

    def test_a_client_that_leaves_is_noticed_while_it_is_sent_to(self) -> None:
        """The application learns it from `send`."""
        gone = asyncio.Event()

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            headers = [(b"content-length", str(1024 * MIB).encode())]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            try:
                while True:
                    message = {"body": bytes(MIB), "more_body": True}
                    await send({"type": "http.response.body", **message})
            except ClientGoneError:
                gone.set()

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                await peer.reader.readexactly(1000)
            async with asyncio.timeout(WAIT_S_MAX):
                await gone.wait()

        serve(scenario, application)

    def test_a_client_that_reads_nothing_is_not_waited_for(self) -> None:
        """Longer than the limit says."""
        gone = asyncio.Event()

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            try:
                await reply(send, bytes(64 * MIB))
            except ClientGoneError:
                gone.set()

        async def scenario(served: Served) -> None:
            _, writer = await asyncio.open_connection(*served.address, limit=1)
            writer.write(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
            async with asyncio.timeout(WAIT_S_MAX):
                await gone.wait()
            writer.close()

        limits = HttpLimits(8, 8192, head_timeout_s=10.0, send_timeout_s=0.3)
        serve(scenario, application, limits)
