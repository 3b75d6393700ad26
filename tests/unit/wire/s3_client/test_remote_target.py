"""Replicas on another server, which here is a port that answers as S3 does, or sometimes does."""

from __future__ import annotations

import hashlib
from urllib.parse import parse_qsl, urlsplit

import pytest

from rucket.model.buckets.replication import (
    DestinationBucket,
    ReplicationDestination,
    ReplicationRule,
)
from rucket.ports.http_peer import PeerLostError, PeerResponse
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetFailedError,
    TargetUnavailableError,
)
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES
from rucket.wire.s3_client import replication_target
from rucket.wire.s3_client.peer import S3Peer, WrongRegionError
from rucket.wire.s3_client.replication_target import RemoteTarget
from rucket.wire.sigv4.signer import SigningCredentials
from tests.unit.service.actions import put
from tests.unit.service.encryption.keys import ring
from tests.unit.service.world import World, find_current

_PLACE = DestinationBucket("far", "there")
_RULE = ReplicationRule(
    prefix="", status="Enabled", destination=ReplicationDestination(bucket="arn:aws:s3:far::there")
)


class _Call:
    def __init__(self, server, request):
        self._server, self._request, self._body = server, request, b""

    def send(self, chunk):
        self._body += bytes(chunk)

    def finish(self):
        return self._server.answer(self._request, self._body)

    def close(self):
        """Nothing is open."""


class _Server:
    """Takes uploads.

    Attributes:
        answers: those of the next requests, in place of its own; None for none.
        damages: whether bytes change on their way.
    """

    host = "far.example.com"

    def __init__(self):
        self.answers, self.requests, self.parts = [], [], {}
        self.objects, self.damages = {}, False

    def begin(self, request):
        return _Call(self, request)

    def answer(self, request, body):
        self.requests.append(request)
        if self.answers:
            answer = self.answers.pop(0)
            if answer is None:
                raise PeerLostError("gone")
            return PeerResponse(answer[0], {}, answer[1])
        url = urlsplit(request.target)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        if "uploads" in query:
            document = b"<InitiateMultipartUploadResult><UploadId>u</UploadId>"
            return PeerResponse(200, {}, document + b"</InitiateMultipartUploadResult>")
        if request.method == "POST":
            self.objects[url.path] = b"".join(self.parts[number] for number in sorted(self.parts))
            return PeerResponse(200, {}, b"<CompleteMultipartUploadResult/>")
        body = b"?" + body[1:] if self.damages else body
        if "partNumber" in query:
            self.parts[int(query["partNumber"])] = body
        else:
            self.objects[url.path] = body
        headers = {"etag": f'"{hashlib.md5(body).hexdigest()}"', "x-amz-version-id": "new"}
        return PeerResponse(200, headers, b"")


def _send(server, data=b"data", wait_s=lambda _: 0.0, encryption=NO_ENCRYPTION):
    """Sends an object of the root user's; returns how long that took, in simulated time."""
    world = World(encryption=encryption)
    gateway = world.gateway
    credentials = SigningCredentials("AKID", "secret")
    peer = S3Peer(server, credentials, world.tasks, gateway.clock)
    object.__setattr__(gateway.settings, "replication_targets", {"far": frozenset("*")})
    target = RemoteTarget(gateway, "far", peer, wait_s)

    async def scenario():
        await put(world, "a key", data)
        with world.index.snapshot() as snapshot:
            metadata, _ = find_current(snapshot, world.bucket, "a key")
        source = SourceVersion(world.bucket, "a key", metadata)
        await target.put_version(source, _PLACE, _RULE)

    world.run(scenario())
    assert world.is_at_rest()
    return world.scheduler.now_s


def test_an_object_says_what_it_is():
    """Whoever takes it can compare its bytes."""
    server = _Server()

    _send(server)

    assert server.objects == {"/there/a%20key": b"data"}
    (request,) = server.requests
    assert request.headers["content-md5"] == "jXd/OF09/siBXSD3SWAm3A=="
    assert request.headers["x-amz-replication-status"] == "REPLICA"
    assert request.headers["x-amz-meta-kind"] == "test"


def test_a_target_that_ignores_the_encryption_keeps_no_replica():
    server = _Server()

    with pytest.raises(ReplicaRefusedError, match="ignores requests for SSE-S3"):
        _send(server, encryption=ObjectEncryption(ring(), is_enabled=True))

    sent, removal = server.requests
    assert sent.headers["x-amz-server-side-encryption"] == "AES256"
    assert (removal.method, removal.target) == ("DELETE", "/there/a%20key?versionId=new")


def test_an_object_is_sent_no_faster_than_it_may_be():
    """Every byte of it counts, and waits for its time."""
    data = bytes(3_000_000)
    sizes = []

    def wait_s(size_bytes):
        sizes.append(size_bytes)
        return 60.0

    took_s = _send(_Server(), data, wait_s)

    assert sum(sizes) == len(data)
    assert took_s > 60.0 * len(sizes)


def test_what_is_too_large_for_a_request_goes_in_parts(monkeypatch):
    """Each is compared with what has arrived of it."""
    monkeypatch.setattr(replication_target, "PUT_SIZE_BYTES_MAX", 1000)
    monkeypatch.setattr(replication_target, "_PART_SIZE_BYTES_MIN", 2_000_000)
    data = bytes(range(256)) * 20_000
    server = _Server()

    _send(server, data)

    assert server.objects == {"/there/a%20key": data}
    assert len(server.parts) == 3

    server.damages = True
    with pytest.raises(TargetFailedError):
        _send(server, data)
    assert server.requests[-1].method == "DELETE"


def test_all_that_changes_in_place_is_brought_there_but_acls():
    """Which name users of this server. Something new has to be brought, or be named here."""
    assert {*REPLICATED_MUTABLE_ATTRIBUTES} - replication_target.REPLICATED_CHANGES == {"acl"}


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        (None, TargetUnavailableError),
        ((503, b"<Error><Code>SlowDown</Code></Error>"), TargetUnavailableError),
        ((502, b"<html>"), TargetUnavailableError),
        ((403, b"<Error><Code>InvalidAccessKeyId</Code></Error>"), TargetUnavailableError),
        ((500, b"<Error><Code>InternalError</Code></Error>"), TargetFailedError),
        ((400, b"<Error><Code>BadDigest</Code></Error>"), TargetFailedError),
        ((200, b"<Error><Code>InternalError</Code></Error>"), TargetFailedError),
        ((403, b"<Error><Code>AccessDenied</Code></Error>"), ReplicaRefusedError),
        ((404, b"<Error><Code>NoSuchBucket</Code></Error>"), ReplicaRefusedError),
        ((301, b""), WrongRegionError),
    ],
    ids=str,
)
def test_what_passes_is_told_from_what_stays(answer, error):
    """One is tried again, the other noted."""
    server = _Server()
    server.answers = [answer]

    with pytest.raises(error) as raised:
        _send(server)
    assert type(raised.value) is error


def _versions_page(version_id="", next_version=None, *, is_truncated=True):
    body = f"<IsTruncated>{str(is_truncated).lower()}</IsTruncated>"
    if version_id:
        body += f"<Version><Key>a+key</Key><VersionId>{version_id}</VersionId></Version>"
    if next_version is not None:
        body += "<NextKeyMarker>a+key</NextKeyMarker>"
        body += f"<NextVersionIdMarker>{next_version}</NextVersionIdMarker>"
    return 200, f"<ListVersionsResult>{body}</ListVersionsResult>".encode()


def _list_versions(pages):
    world, server = World(), _Server()
    server.answers = pages
    peer = S3Peer(server, SigningCredentials("AKID", "secret"), world.tasks, world.gateway.clock)
    target = RemoteTarget(world.gateway, "far", peer, lambda _: 0.0)
    return [each.version_id for each in world.run(target.list_versions(_PLACE, "a key"))]


def test_versions_are_listed_across_empty_pages():
    """A page may also lack the version marker."""
    last = _versions_page("3", is_truncated=False)
    pages = [_versions_page("1", "1"), _versions_page("", "x"), _versions_page("2", ""), last]

    assert _list_versions(pages) == ["1", "2", "3"]


@pytest.mark.parametrize(
    ("markers", "reason"), [(["a", "b", "a"], "repeated"), ([None], "no continuation token")]
)
def test_a_listing_of_versions_that_cannot_end_is_an_error(markers, reason):
    """It is neither requested for ever nor treated as complete."""
    with pytest.raises(ReplicaRefusedError, match=reason):
        _list_versions([_versions_page("", marker) for marker in markers])


def test_the_parts_of_an_object_are_sent_concurrently(monkeypatch):
    monkeypatch.setattr(replication_target, "PUT_SIZE_BYTES_MAX", 1000)
    monkeypatch.setattr(replication_target, "_PART_SIZE_BYTES_MIN", 1000)
    server, data, part_s = _Server(), bytes(range(250)) * 32, 60.0

    took_s = _send(server, data, lambda _: part_s)

    assert server.objects == {"/there/a%20key": data}
    assert len(server.parts) == 8
    assert took_s < 2 * part_s
