"""The service for copies, asked by who doesn't know how."""

from __future__ import annotations

import http.client
import ssl
from typing import TYPE_CHECKING

import pytest

from rucket.model.encoding.crc32c import crc32c
from rucket.model.messages.replica_messages import CRC, IDS_PER_REQUEST_MAX, encode_batch
from rucket.store.blobs.blob_ids import new_file_blob_id
from tests.unit.cluster.loopback_cluster import HOST, Node, ServiceLoop, read

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

ID = "b1" + "00" * 15


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    loop = ServiceLoop()
    made = Node(tmp_path, "node", loop)
    made.start()
    yield made
    made.stop()
    loop.close()


def _send_request(
    node: Node, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None
) -> tuple[int, str]:
    connection = http.client.HTTPSConnection(HOST, node.port, timeout=10, context=node.tls[1])
    try:
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def test_who_has_no_certificate_is_not_answered(node: Node) -> None:
    """Only members are."""
    stranger = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    stranger.load_verify_locations(node.directory.parent / "cert.pem")
    connection = http.client.HTTPSConnection(HOST, node.port, timeout=10, context=stranger)

    with pytest.raises((OSError, http.client.HTTPException)):
        connection.request("GET", "/copies")
        connection.getresponse()
    connection.close()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("method", "path", "body", "headers", "status", "reason"),
    [
        ("PUT", f"/copies/{ID}", b"data0000", {}, 400, "CRC32C mismatch"),
        ("PUT", f"/copies/{ID}", b"abc", {}, 400, "CRC32C of the blob is missing"),
        ("PUT", "/copies/../../etc", b"data0000", {}, 404, "neither a blob ID"),
        (
            "PUT",
            f"/copies/{ID}",
            b"",
            {"content-length": str(7 * 1024**3)},
            413,
            "exceeds the size limit",
        ),
        ("POST", "/copies/batch", b"1234", {}, 400, "CRC32C mismatch"),
        (
            "POST",
            "/copies/batch",
            b"",
            {"content-length": "99999999"},
            413,
            "exceeds the size limit",
        ),
        ("POST", "/copies/sizes", b"", {}, 400, "expected 1 to 1000 blob IDs"),
        ("POST", "/copies/delete", b"x" * 17, {}, 400, "expected 1 to 1000 blob IDs"),
        (
            "POST",
            "/copies/delete",
            b"x" * 16 * (IDS_PER_REQUEST_MAX + 1),
            {},
            413,
            "exceeds the size limit",
        ),
        ("GET", f"/copies/{ID}", b"", {}, 400, "the Range header is missing"),
        (
            "GET",
            f"/copies/{ID}",
            b"",
            {"range": "bytes=9-1"},
            416,
            "the requested range is invalid",
        ),
        (
            "GET",
            f"/copies/{ID}",
            b"",
            {"range": "bytes=0-99999999"},
            416,
            "the requested range is invalid",
        ),
        ("GET", f"/copies/{ID}", b"", {"range": "bytes=0-1"}, 404, "no such blob"),
        ("DELETE", f"/copies/{ID}", b"", {}, 405, "method is not supported"),
    ],
)
def test_bad_requests_are_told_what_is_wrong(
    node: Node, method: str, path: str, body: bytes, headers: dict, status: int, reason: str
) -> None:
    """And leave nothing behind."""
    found = _send_request(node, method, path, body, headers)

    assert found[0] == status
    assert reason in found[1]
    assert node.own.list_ids(None, 9) == []


def test_a_batch_that_breaks_off_within_a_blob_is_refused(node: Node) -> None:
    """Its check fits, and its sizes don't."""
    content = encode_batch([(new_file_blob_id(0, node.files._random), b"data")])[:-5]

    status, reason = _send_request(
        node, "POST", "/copies/batch", content + CRC.pack(crc32c(content))
    )

    assert (status, reason) == (
        400,
        "a batch of blobs is truncated: the last blob's data is incomplete",
    )


def test_a_repeated_request_changes_nothing(node: Node) -> None:
    """Its answer may have got lost."""
    blob_id = new_file_blob_id(0, node.files._random)
    body = b"data" + CRC.pack(crc32c(b"data"))

    for _ in range(2):
        assert _send_request(node, "PUT", f"/copies/{blob_id.hex()}", body) == (200, "")
        assert (
            _send_request(node, "POST", "/copies/batch", encode_batch([(blob_id, b"data")]))[0]
            == 200
        )

    assert read(node.own, blob_id) == b"data"
