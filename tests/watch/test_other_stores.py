"""The canary against a store in memory, which imitates the responses of other products."""

import hashlib
import itertools
from collections import Counter
from contextlib import ExitStack, closing
from types import SimpleNamespace
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest

from rucket_platform.clients import retries
from rucket_platform.clients.transport import Reply
from rucket_platform.errors import TargetError
from rucket_platform.watch.canary import INTERVAL_S, Canary
from rucket_platform.watch.config import Config, Region
from rucket_platform.watch.region_probe import ROUNDS_PER_PASS
from tests.support.paths import REPOSITORY
from tests.support.stub_server import StubHandler, StubServer

_FULL_READ_ROUNDS = 60
_HEADER_BYTES = 400
_RETENTION = (
    "<ObjectLockConfiguration><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>7</Years>"
    "</DefaultRetention></Rule></ObjectLockConfiguration>"
)


def _error(status, code):
    return Reply(status, {}, f"<Error><Code>{code}</Code></Error>".encode())


class Bucket:
    """A bucket without delete markers, like a bucket in Google Cloud Storage."""

    def __init__(self, url):
        self.url = url
        self.versions, self.live, self.etags, self.locked = {}, {}, {}, set()
        self.is_versioned = self.has_retention = self.ignores_ranges = False
        self.has_version_ids = True
        self.responses = {}  # By query parameter.
        self.downloaded = 0
        self.requests = Counter()
        self._numbers = itertools.count(1)

    def send(self, request):
        url = urlsplit(request.url)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        if key := unquote(url.path[1:].partition("/")[2]):
            reply = self._object(request, key, query.get("versionId"))
        else:
            scripted = [self.responses[name] for name in query if name in self.responses]
            reply = scripted[0] if scripted else self._bucket(request, query)
        self.requests["LIST" if "prefix" in query else request.method] += 1
        self.downloaded += len(reply.body) + _HEADER_BYTES
        return reply

    def _bucket(self, request, query):
        if "object-lock" in query:
            missing = _error(404, "ObjectLockConfigurationNotFoundError")
            return Reply(200, {}, _RETENTION.encode()) if self.has_retention else missing
        has_ids = self.has_version_ids and "x-amz-interop-list-objects-format" in request.headers
        tag = "VersionId" if has_ids else "Generation"
        rows = "".join(
            f"<Version><Key>{key}</Key><{tag}>{version}</{tag}></Version>"
            if "versions" in query
            else f"<Contents><Key>{key}</Key></Contents>"
            for key, version in (self.versions if "versions" in query else self.live.items())
            if key.startswith(query.get("prefix", ""))
        )
        return Reply(200, {}, f"<ListResult>{rows}</ListResult>".encode())

    def _object(self, request, key, named):
        if request.method == "PUT":
            self.live[key] = version = str(next(self._numbers)) if self.is_versioned else "null"
            self.versions[key, version] = request.body
            self.etags[key] = hashlib.sha256(request.body).hexdigest()
            if self.has_retention:
                self.locked.add((key, version))
            return Reply(200, {"x-amz-version-id": version}, b"")
        version = named or self.live.get(key)
        if (body := self.versions.get((key, version))) is None:
            return _error(404, "NoSuchKey")
        if request.method == "GET":
            headers = {"etag": self.etags[key], "x-amz-version-id": version}
            if self.ignores_ranges:
                return Reply(200, headers, body)
            part = body[: int(request.headers["range"].partition("-")[2]) + 1]
            return Reply(206, headers | {"content-range": f"0-{len(part) - 1}/{len(body)}"}, part)
        if named and (key, version) in self.locked:
            return _error(403, "AccessDenied")
        if named or not self.is_versioned:
            del self.versions[key, version]
        if self.live.get(key) == version:
            del self.live[key]
        return Reply(204, {}, b"")

    def lock(self):
        self.is_versioned = self.has_retention = True


class Handler(StubHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        request = SimpleNamespace(
            method=self.command, url=self.path, headers=self.headers, body=self.read_body()
        )
        reply = self.server.bucket.send(request)
        self.respond(reply.status, reply.body, reply.headers)

    do_PUT = do_DELETE = do_GET


@pytest.fixture
def buckets(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    with StubServer(Handler) as eu, StubServer(Handler) as us:
        eu.bucket, us.bucket = Bucket(eu.url), Bucket(us.url)
        yield {"eu": eu.bucket, "us": us.bucket}


@pytest.fixture
def bucket(buckets):
    return buckets["eu"]


@pytest.fixture
def start(tmp_path, buckets):
    """Opens a canary after closing the previous canary, and runs some rounds."""
    with ExitStack() as stack:

        def start(rounds, names=("eu",), directions=(), **options):
            stack.close()
            pairs = zip(names, buckets.values(), strict=False)
            regions = tuple(Region(name, (one.url,), "a", "b") for name, one in pairs)
            config = Config("probes", regions, directions=directions)
            canary = stack.enter_context(closing(Canary(config, tmp_path, **options)))
            _run(canary, rounds)
            return canary

        yield start


def _run(canary, rounds):
    for _ in range(rounds):
        canary.regions[0].run_round()


def _count(canary, check, result):
    labels = {"region": "eu", "check": check, "result": result}
    return canary.metrics.registry.get_sample_value("rucket_canary_checks_total", labels)


def _damage(canary):
    return [entry.damage for entry in canary.manifest.entries() if entry.damage]


def _largest(bucket):
    return max(bucket.versions, key=lambda version: len(bucket.versions[version]))


def _flip(bucket, version, position):
    body = bytearray(bucket.versions[version])
    body[position] ^= 1
    bucket.versions[version] = bytes(body)


def test_a_versioned_google_bucket_is_cleaned(start, bucket):
    bucket.is_versioned = True

    canary = start(40)

    assert _count(canary, "cleanup", "passed") == 40
    assert len(bucket.versions) == len(canary.manifest.entries())


def test_a_version_that_is_already_gone_does_not_fail_the_cleanup(start, bucket):
    canary = start(10)
    row = f"<Version><Key>{canary.manifest.prefix}old-{'0' * 16}</Key></Version>"
    bucket.responses["versions"] = Reply(200, {}, f"<ListResult>{row}</ListResult>".encode())

    _run(canary, 1)

    assert _count(canary, "cleanup", "passed") == 11


def test_the_cleanup_fails_if_deleted_versions_remain(start, bucket):
    bucket.is_versioned, bucket.has_version_ids = True, False
    canary = start(20)
    passed = _count(canary, "cleanup", "passed")

    _run(canary, 5)

    assert _count(canary, "cleanup", "passed") == passed


def test_a_general_error_is_not_taken_for_a_store_without_versions(start, bucket):
    bucket.is_versioned = True
    bucket.responses["versions"] = _error(400, "ExpiredToken")

    assert _count(start(3), "cleanup", "failed") == 3


@pytest.mark.parametrize(
    "refusal",
    [
        _error(404, "NoSuchBucket"),
        _error(403, "InvalidAccessKeyId"),
        _error(403, "RequestTimeTooSkewed"),
        _error(400, "ExpiredToken"),
        _error(429, "TooManyRequests"),
        Reply(404, {}, b"a proxy's page"),
    ],
    ids=lambda reply: reply.body.decode(),
)
def test_a_general_error_is_not_taken_for_a_bucket_without_retention(start, bucket, refusal):
    bucket.lock()
    bucket.responses["object-lock"] = refusal
    canary = start(2)
    bucket.responses.clear()

    _run(canary, 2)

    assert bucket.versions == {}
    assert _count(canary, "write", "failed") == _count(canary, "write", "not_checked") == 2


def test_writes_pause_while_a_later_default_retention_is_set(start, bucket):
    canary = start(3)
    bucket.lock()
    _run(canary, 3)
    bucket.responses["object-lock"] = _error(403, "AccessDenied")
    _run(canary, 3)
    assert bucket.locked == set()

    bucket.has_retention, bucket.responses = False, {}
    _run(canary, 1)
    assert _count(canary, "write", "passed") == 4


@pytest.mark.parametrize("reply", [_error(403, "AccessDenied"), Reply(200, {}, b"<html/>")])
def test_a_hidden_retention_locks_only_one_byte_even_after_restarts(start, bucket, reply):
    bucket.lock()
    bucket.responses["object-lock"] = reply

    for _ in range(3):
        assert _count(start(3), "write", "not_checked") == 3

    assert [len(body) for body in bucket.versions.values()] == [1]


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize(
    "reply",
    [
        _error(403, "AccessDenied"),
        _error(400, "InvalidArgument"),
        _error(501, "NotImplemented"),
        Reply(200, {}, b"<ListBucketResult/>"),
    ],
)
def test_a_store_that_does_not_reveal_its_retention_is_watched(start, bucket, reply, is_versioned):
    bucket.is_versioned = is_versioned
    bucket.responses["object-lock"] = reply

    canary = start(10)

    assert _count(canary, "write", "passed") == _count(canary, "cleanup", "passed") == 10


def test_nothing_is_replicated_into_a_bucket_with_a_default_retention(start, buckets):
    buckets["us"].lock()

    canary = start(2, ("eu", "us"), directions=(("eu", "us"),))

    assert (buckets["eu"].versions, _count(canary, "write", "not_checked")) == ({}, 2)


def test_a_round_downloads_less_than_60_kb_on_average(start, bucket):
    start(2 * _FULL_READ_ROUNDS - 10)

    assert bucket.downloaded < (2 * _FULL_READ_ROUNDS - 10) * 60_000


def test_the_guide_states_the_monthly_downloads_and_requests(start, bucket):
    guide = (REPOSITORY / "docs/guides/canary.md").read_text()
    row = guide.partition("\n| Region |")[2].partition(" |\n")[0]
    gigabytes, _, *stated = map(float, row.replace(",", "").replace("GB", "").split("|"))
    canary = start(10)
    bucket.downloaded, bucket.requests = 0, Counter()

    _run(canary, _FULL_READ_ROUNDS)

    scale, sent = 30 * 86_400 / INTERVAL_S / _FULL_READ_ROUNDS, bucket.requests
    counts = (sent["PUT"] + sent["LIST"], sent["GET"], sent["DELETE"])
    assert stated == pytest.approx([count * scale for count in counts], rel=0.05)
    assert gigabytes == pytest.approx(bucket.downloaded * scale / 1e9, rel=0.15)


@pytest.mark.parametrize("kind", ["overwritten", "truncated", "extended", "first byte"])
def test_a_sample_finds_a_changed_object_within_one_pass(start, bucket, kind):
    canary = start(10)
    version = _largest(bucket)
    if kind == "overwritten":
        _flip(bucket, version, -1)
        bucket.etags[version[0]] = "new"
    elif kind == "first byte":
        _flip(bucket, version, 0)
    else:
        body = bucket.versions[version]
        bucket.versions[version] = body[:-1] if kind == "truncated" else body + b"x"

    _run(canary, ROUNDS_PER_PASS)

    assert _damage(canary) == ["corrupted"]


@pytest.mark.parametrize("rounds", [2, 3, 4])
def test_a_full_read_finds_silent_corruption_and_no_sample_clears_it(start, bucket, rounds):
    canary = start(rounds)
    _flip(bucket, _largest(bucket), 700_000)

    _run(canary, _FULL_READ_ROUNDS)

    for _ in range(2 * ROUNDS_PER_PASS):
        assert _damage(canary) == ["corrupted"]
        _run(canary, 1)


def test_a_recent_object_is_read_in_full_before_its_deletion(start, bucket):
    canary = start(10)
    _flip(bucket, list(bucket.versions)[-1], -1)

    _run(canary, 4)

    assert _damage(canary) == ["corrupted"]


def test_a_restarted_canary_reads_all_objects_in_full(start, bucket):
    start(10)
    _flip(bucket, _largest(bucket), 700_000)

    assert _damage(start(ROUNDS_PER_PASS)) == ["corrupted"]


def test_sampling_can_be_turned_off(start, bucket):
    canary = start(10, full_read_rounds=1)
    _flip(bucket, _largest(bucket), 700_000)

    _run(canary, ROUNDS_PER_PASS)

    assert _damage(canary) == ["corrupted"]


def test_a_new_etag_or_an_ignored_range_is_no_damage(start, bucket):
    canary = start(10)
    bucket.etags[_largest(bucket)[0]] = "re-encrypted"
    _run(canary, ROUNDS_PER_PASS)
    bucket.ignores_ranges = True
    _run(canary, 2 * ROUNDS_PER_PASS)

    assert _count(canary, "integrity", "failed") == 0


def test_a_renamed_store_keeps_its_damage(start, bucket):
    canary = start(10)
    del bucket.live[_largest(bucket)[0]]
    _run(canary, 1)

    assert _damage(start(1, ("minio",), allows_renaming=True)) == ["lost"]


def test_only_the_startup_repeats_throttled_requests(start, bucket, monkeypatch):
    monkeypatch.setattr(retries, "_PAUSE_S_MAX", 0)
    send, refusals = bucket.send, itertools.cycle([True, False])
    bucket.send = lambda request: _error(429, "") if next(refusals) else send(request)
    canary = start(0)

    canary.check_access(creates_bucket=False)

    _run(canary, 1)
    assert _count(canary, "write", "failed")


def test_a_startup_that_stays_throttled_does_not_blame_the_credentials(start, bucket, monkeypatch):
    monkeypatch.setattr(retries, "_PAUSE_S_MAX", 0)
    bucket.send = lambda _: _error(503, "SlowDown")

    with pytest.raises(TargetError, match="still busy"):
        start(0).check_access(creates_bucket=False)
