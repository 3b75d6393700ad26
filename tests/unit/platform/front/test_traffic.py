"""Finding the boundaries between requests."""

import pytest

from rucket_platform.front.traffic import Traffic

_GET = b"GET /b/k HTTP/1.1\r\nHost: s3\r\n\r\n"
_PUT = b"PUT /b/k HTTP/1.1\r\nContent-Length: %d\r\n\r\n" % len(_GET)
_OK = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"
_CHUNKS = b"Transfer-Encoding: chunked\r\n\r\n5;x=y\r\n0\r\n\r\n\r\n0\r\nsum: 1\r\n\r\n"
_EXCHANGES = {
    "get": (_GET, _OK),
    "body that looks like a request": (_PUT + _GET, _OK),
    "continue": (_PUT, b"HTTP/1.1 100 Continue\r\n\r\n", _GET, _OK),
    "early response": (_PUT, _OK, _GET),
    "head": (b"HEAD /b/k HTTP/1.1\r\n\r\n", _OK.removesuffix(b"ok")),
    "no content": (_GET, b"HTTP/1.1 204 No Content\r\n\r\n"),
    "chunks": (b"PUT /b/k HTTP/1.1\r\n" + _CHUNKS, b"HTTP/1.1 200 OK\r\n" + _CHUNKS),
    "pipeline": (_GET + _GET, _OK + _OK),
}


@pytest.mark.parametrize("size", [1, 2, 3, 7, 1000])
@pytest.mark.parametrize("name", _EXCHANGES)
def test_a_connection_is_busy_until_the_last_byte_of_an_exchange(name, size):
    traffic, states = Traffic(), []

    for turn, data in enumerate(_EXCHANGES[name]):
        for start in range(0, len(data), size):
            (traffic.from_node if turn % 2 else traffic.from_client)(data[start : start + size])
            states.append(traffic.is_busy)

    assert states == [True] * (len(states) - 1) + [False]
    assert traffic.is_exact
    assert traffic.expects_request


def test_a_body_is_not_a_new_request():
    traffic = Traffic()

    traffic.from_client(_PUT)
    traffic.from_node(b"HTTP/1.1 100 Continue\r\n\r\n")

    assert not traffic.expects_request


@pytest.mark.parametrize(
    "data",
    [
        b"\x16\x03\x01",
        b"PUT / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
        b"PUT / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"GET /" + b"x" * 200_000,
        _GET * 100,
    ],
    ids=["tls", "two lengths", "length and chunks", "bad chunk", "long head", "deep pipeline"],
)
def test_other_traffic_is_judged_by_its_last_direction(data):
    traffic = Traffic()

    traffic.from_client(data)
    assert (traffic.is_exact, traffic.is_busy, traffic.expects_request) == (False, True, False)
    traffic.from_node(b"anything")
    assert (traffic.is_exact, traffic.is_busy, traffic.expects_request) == (False, False, True)
