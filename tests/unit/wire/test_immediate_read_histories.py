"""Random histories give the same responses and log records with and without the response cache."""

import json
import random
from collections import Counter
from dataclasses import replace

import pytest

from rucket.service.identity import iam
from rucket.service.identity.users import find_requester
from rucket.service.sessions.revocation import revoke_session
from rucket.wire import immediate_reads
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.s3.isolated_reads import NEUTRAL_HEADERS, IsolatedReads
from rucket.wire.sigv4.signer import SigningCredentials
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import ALICE, BOB, SETTINGS
from tests.unit.wire.key_callers import Caller
from tests.unit.wire.twin_gateways import AS_ALICE, PROXY, Read, Twins

MINUTE_MS = 60_000
BUCKETS, KEYS = ("one", "two"), ("a", "dir/b%20c")
ADDRESSES = ("10.0.0.1", "10.0.0.2", PROXY)
SIGNING_HEADERS = {"authorization", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"}
EXTRA_HEADERS = [
    {"range": "bytes=0-1"},
    {"range": "bytes=1-"},
    {"range": "bytes=900-"},
    {"if-match": '"other"'},
    {"if-none-match": "*"},
    {"if-modified-since": "Thu, 01 Jan 2099 00:00:00 GMT"},
    {"x-amz-checksum-mode": "ENABLED"},
    {"x-amz-expected-bucket-owner": "123456789012"},
    {"origin": "https://example.org"},
    {"user-agent": "good"},
    {"user-agent": "bad"},
    {"referer": "good"},
    {"x-forwarded-for": "10.0.0.1", "x-forwarded-proto": "https"},
    {"x-forwarded-for": "10.0.0.2"},
    dict.fromkeys(sorted(NEUTRAL_HEADERS - SIGNING_HEADERS), "0"),
    {"x-amz-checksum-mode": "ENABLED", "range": "bytes=0-9"},
]
OBJECT_HEADERS = [
    {},
    {"x-amz-acl": "public-read"},
    {"x-amz-acl": "public-read", "x-amz-tagging": "color=red"},
    {"x-amz-tagging": "color=red"},
    {"content-disposition": 'attachment; filename="caf\xc3\xa9"', "x-amz-meta-a": "b"},
    {"x-amz-storage-class": "GLACIER"},
]
CONFIGURATIONS = {
    "versioning": "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    "lifecycle": "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/>"
    "<Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>",
    "publicAccessBlock": "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>"
    "<RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>",
    "cors": "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>"
    "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
}


class History:
    """Changes the node at random, and repeats earlier reads between the changes."""

    def __init__(self, twins, seed):
        self.twins, self.random = twins, random.Random(seed)
        self.credentials = {
            "owner": AS_ALICE,
            "other account": SigningCredentials(BOB.access_key_id, BOB.secret_access_key),
            "anonymous": None,
        }
        self.served = Counter()
        self.cached = {}

    async def run(self, step_count):
        context = self.twins.context
        await iam.create_iam_user(context, find_requester(context, "alice"), "worker", "/")
        await self.replace_access_key()
        await self.put_user_policy()
        await self.replace_session()
        await self.replace_service_key()
        for bucket in BUCKETS:
            await self.twins.write("PUT", f"/{bucket}")
            for key in KEYS:
                await self.twins.write("PUT", f"/{bucket}/{key}", b"first")
        changes = {
            self.put_object: 8,
            self.delete_object: 1,
            self.change_object: 3,
            self.put_bucket_policy: 5,
            self.configure_bucket: 2,
            self.recreate_bucket: 0.3,
            self.put_user_policy: 5,
            self.toggle_access_key: 1,
            self.replace_access_key: 2,
            self.replace_session: 2,
            self.revoke_session: 0.5,
            self.replace_service_key: 2,
            self.step_clock: 6,
        }
        for step in range(step_count):
            self.twins.caching.has_lease = step % 3 > 0
            await self.random.choices(list(changes), list(changes.values()))[0]()
            await self.read_some()

    async def read_some(self):
        """Repeats the last successful read of each kind of user, and replaces those that fail."""
        for name, credentials in self.credentials.items():
            read = self.cached.pop(name, None)
            if read is None or self.random.random() < 0.1:
                method = self.random.choice(("GET", "GET", "HEAD"))
                read = self.varied(Read(self.path(), credentials, method))
            for _ in range(3):
                if await self.read(name, read) != "operation":
                    break
            if self.twins.caching.served_by == "cache":
                self.cached[name] = read
                await self.read(name, self.varied(read))

    async def read(self, name, read):
        self.served[await self.twins.read(read)] += 1
        self.served[name, self.twins.caching.served_by] += 1
        return self.twins.caching.served_by

    def varied(self, read):
        choice, credentials = self.random.choice, read.credentials
        path = read.target.partition("?")[0]
        bucket, _, key = path[1:].partition("/")
        domain = choice(("s3.localhost", "s3-website.localhost"))
        variants = [
            {},
            {},
            {"address": choice(ADDRESSES)},
            {"address": choice(ADDRESSES), "headers": choice(EXTRA_HEADERS)},
            {"headers": choice(EXTRA_HEADERS)},
            {"skew_ms": choice((-16 * MINUTE_MS, -2 * MINUTE_MS))},
            {"target": path + choice(("?x-id=GetObject", "?tagging", "?"))},
            {"target": f"/{key}", "headers": {"host": f"{bucket}.{domain}"}},
            {"credentials": credentials and replace(credentials, secret_access_key="wrong")},
        ]
        return replace(read, **choice(variants))

    def path(self):
        return f"/{self.random.choice(BUCKETS)}/{self.random.choice(KEYS)}"

    def statements(self, resource, **fields):
        choice = self.random.choice
        soon = format_iso8601(self.twins.clock.now_ms + 2 * MINUTE_MS)
        conditions = [
            {"IpAddress": {"aws:SourceIp": "10.0.0.1/32"}},
            {"DateLessThan": {"aws:CurrentTime": soon}},
            {"DateGreaterThan": {"aws:CurrentTime": soon}},
            {"StringEquals": {"aws:UserAgent": "bad"}},
            {"StringEquals": {"aws:Referer": "good"}},
            {"Bool": {"aws:SecureTransport": "true"}},
            {"NumericGreaterThan": {"s3:signatureAge": str(MINUTE_MS)}},
            {"StringEquals": {"s3:ExistingObjectTag/color": "red"}},
            {"StringEquals": {"aws:ResourceAccount": "123456789012"}},
        ]
        allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resource, **fields}
        statements = choice(
            [
                [allow],
                [{**allow, "Action": ["s3:GetObject", "s3:GetObjectTagging"]}],
                [{**allow, "Resource": resource.replace("/*", "/a")}],
                [{**allow, "Condition": choice(conditions)}],
                [allow, {**allow, "Effect": "Deny", "Condition": choice(conditions)}],
                [allow, {**allow, "Effect": "Deny", "Condition": choice(conditions)}],
            ]
        )
        return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()

    @property
    def user(self):
        context = self.twins.context
        return iam.find_iam_user(context, find_requester(context, "alice").account_id, "worker")

    async def put_object(self):
        body = self.random.randbytes(self.random.choice((0, 10, 1000, 9000, 9000, 70_000)))
        await self.twins.write("PUT", self.path(), body, self.random.choice(OBJECT_HEADERS))

    async def delete_object(self):
        await self.twins.write("DELETE", self.path())

    async def change_object(self):
        tags = b"<Tagging><TagSet><Tag><Key>color</Key><Value>red</Value></Tag></TagSet></Tagging>"
        method, query, body, headers = self.random.choice(
            [
                ("PUT", "tagging", tags, {}),
                ("DELETE", "tagging", b"", {}),
                ("PUT", "acl", b"", {"x-amz-acl": "private"}),
                ("PUT", "acl", b"", {"x-amz-acl": "public-read"}),
                ("POST", "restore", b"<RestoreRequest><Days>1</Days></RestoreRequest>", {}),
            ]
        )
        await self.twins.write(method, f"{self.path()}?{query}", body, headers)

    async def put_bucket_policy(self):
        bucket = self.random.choice(BUCKETS)
        document = self.statements(f"arn:aws:s3:::{bucket}/*", Principal="*")
        assert (await self.twins.write("PUT", f"/{bucket}?policy", document)).status == 204

    async def configure_bucket(self):
        bucket, name = self.random.choice(BUCKETS), self.random.choice([*CONFIGURATIONS, "policy"])
        if name == "policy" or self.random.random() < 0.5:
            await self.twins.write("DELETE", f"/{bucket}?{name}")
        else:
            response = await self.twins.write(
                "PUT", f"/{bucket}?{name}", CONFIGURATIONS[name].encode()
            )
            assert response.status == 200, response.body

    async def recreate_bucket(self):
        bucket = self.random.choice(BUCKETS)
        for key in KEYS:
            await self.twins.write("DELETE", f"/{bucket}/{key}")
        await self.twins.write("DELETE", f"/{bucket}")
        await self.twins.write("PUT", f"/{bucket}")

    async def put_user_policy(self):
        document = self.statements("arn:aws:s3:::*/*")
        await iam.put_policy(self.twins.context, self.user, "read", document)

    async def toggle_access_key(self):
        key_id, is_active = self.credentials["IAM user"].access_key_id, self.random.random() < 0.5
        await iam.set_access_key_active(self.twins.context, self.user, key_id, is_active=is_active)

    async def replace_access_key(self):
        if (old := self.credentials.get("IAM user")) is not None:
            await iam.remove_access_key(self.twins.context, self.user, old.access_key_id)
        key = await iam.add_access_key(self.twins.context, self.user)
        self.credentials["IAM user"] = SigningCredentials(key.access_key_id, key.secret_access_key)

    def caller(self):
        return Caller(self.twins.context, ALICE.access_key_id, ALICE.secret_access_key)

    async def replace_session(self):
        issued = await self.caller().call("sts", "GetSessionToken", DurationSeconds="900")
        key_id, secret, token = (
            issued.xml.findtext(f".//{{*}}{name}")
            for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")
        )
        assert token, issued.body
        self.credentials["session"] = SigningCredentials(key_id, secret, session_token=token)

    async def revoke_session(self):
        await revoke_session(self.twins.context, self.credentials["session"].access_key_id)

    async def replace_service_key(self):
        expiration = format_iso8601(self.twins.clock.now_ms + 10 * MINUTE_MS)
        policy = json.loads(self.statements("arn:aws:s3:::*/*"))
        key = await self.caller().new_key(expiration=expiration, policy=policy)
        self.credentials["service key"] = SigningCredentials(key.key_id, key.secret)

    async def step_clock(self):
        minutes = self.random.choice((0.01, 1, 3, 3, 16, -3, 48 * 60))
        self.twins.clock.now_ms += int(minutes * MINUTE_MS)


async def run_history(seed, step_count):
    settings = replace(SETTINGS, archive_classes=frozenset({"GLACIER"}), restore_s=120)
    async with Twins(settings, cluster=FakeCluster()) as twins:
        history = History(twins, seed)
        await history.run(step_count)
    return history


@pytest.fixture(autouse=True)
def _without_backoff(monkeypatch):
    """Many of these reads fail, and the backoff would keep the others from being cached."""
    monkeypatch.setattr(immediate_reads, "SKIPPED_COUNT_MAX", 0)


@pytest.mark.thorough
async def test_random_histories_give_identical_responses_and_reports():
    histories = [await run_history(seed, 100) for seed in range(3)]

    served = sum((history.served for history in histories), Counter())
    for name in histories[0].credentials:
        assert all(served[name, way] for way in ("cache", "operation", "application")), served
    assert all(served[status] for status in (200, 206, 304, 400, 403, 404)), served


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100, 104))
async def test_long_random_histories_give_identical_responses_and_reports(seed):
    history = await run_history(seed, 400)

    assert history.served["owner", "cache"]


def _ignore_rows(monkeypatch):
    monkeypatch.setattr("rucket.store.index.caching_reader._RecordingReader.read_set", lambda _: ())


def _ignore_conditions(monkeypatch):
    monkeypatch.setattr(IsolatedReads, "has_same_conditions", lambda *_: True)


def _ignore_requesters(monkeypatch):
    current = []
    authenticate = immediate_reads.authenticate

    def remember(*arguments):
        current[:] = [authenticate(*arguments)]
        return current[0]

    monkeypatch.setattr(immediate_reads, "authenticate", remember)
    monkeypatch.setattr(immediate_reads, "ref", lambda _: lambda: current[0].requester)


def _ignore_headers(monkeypatch):
    monkeypatch.setattr(immediate_reads, "SELECTING_HEADERS", ("host",))


@pytest.mark.thorough
@pytest.mark.parametrize(
    "plant_bug", [_ignore_rows, _ignore_conditions, _ignore_requesters, _ignore_headers]
)
async def test_the_histories_detect_a_forgotten_dependency(plant_bug, monkeypatch):
    plant_bug(monkeypatch)

    async def run_all():
        for seed in range(20):
            await run_history(seed, 100)

    with pytest.raises(AssertionError, match=r"\(Read\(.*'cache'\)"):
        await run_all()
