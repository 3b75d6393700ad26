"""Declared buckets and identities, from the settings to the stored state."""

import asyncio
import base64
import hashlib
import logging
import tomllib
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.model.errors import CommitUnknownError, ConfigurationError, RegionUnreachableError
from rucket.model.messages.region_messages import RegionHandshake
from rucket.model.records import StreamPosition
from rucket.service.admin.quotas import get_quota
from rucket.service.commits import store_notes
from rucket.service.context import ApiBehavior, ServiceContext
from rucket.service.declarations import startup
from rucket.service.declarations.applying import apply_declarations, is_anything_missing
from rucket.service.declarations.buckets import review_bucket
from rucket.service.declarations.plan import Declarations
from rucket.service.geo.membership.absences import declare_away
from rucket.service.geo.receiving.incoming import RECEIVED_PREFIX
from rucket.service.identity.users import find_credentials
from rucket.state.commands import NoteStream
from rucket.state.regions.serving import OPENING, Opening
from rucket.state.rows import find_bucket
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, ROOT, SETTINGS, FakeClock
from tests.unit.in_process_client import Client
from tests.unit.service.replicating_sites import Sites, settle
from tests.unit.wire.iam_client import Iam

_SECRET = "the-secret-of-app"
_TEXT = f"""
[storage.encryption]
master_key = "{"ab" * 32}"
[[notifications.webhook]]
name = "hook"
url = "http://127.0.0.1:1/"

[[declare.buckets]]
name = "photos"
object_lock = true
retention_mode = "GOVERNANCE"
retention_days = 7
anonymous = "read"
encryption = "AES256"
quota_bytes = "1MiB"
tags = {{Team = "web"}}
lifecycle.Rules = [{{Status = "Enabled", Filter = {{}}, Expiration = {{Days = 30}}}}]
cors = '{{"CORSRules": [{{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}}]}}'
notifications = [{{target = "hook", suffix = ".jpg"}}]
[[declare.buckets]]
name = "private"

[[declare.policies]]
name = "no-private"
document.Version = "2012-10-17"
document.Statement = [{{Effect = "Deny", Action = "s3:*", Resource = "arn:aws:s3:::private*"}}]
[[declare.groups]]
name = "limited"
policies = ["no-private"]
[[declare.users]]
name = "app"
secret_key = "{_SECRET}"
policies = ["AmazonS3FullAccess"]
groups = ["limited"]
"""
_APP = replace(ALICE, access_key_id="app", secret_access_key=_SECRET)
_ROOT_KEY = ROOT.access_key_id, ROOT.secret_access_key
_COMMAND_COUNT = 7


def _declared(text: str = _TEXT) -> Declarations:
    return read_declarations(Settings(**tomllib.loads(text)))


async def _status(gateway: ServiceContext, user: Any, method: str, target: str) -> int:
    return (await Client(make_app(gateway), user).request(method, target)).status


async def _assert_complete(gateway: ServiceContext) -> None:
    assert not is_anything_missing(gateway, _declared())
    assert await _status(gateway, _APP, "GET", "/photos") == 200
    assert await _status(gateway, _APP, "GET", "/private") == 403
    iam = Iam(gateway, *_ROOT_KEY)
    assert [each["UserName"] for each in await iam.all_of("ListUsers", "Users")] == ["app"]
    assert [each["GroupName"] for each in await iam.all_of("ListGroups", "Groups")] == ["limited"]
    assert len(await iam.all_of("ListPolicies", "Policies", Scope="Local")) == 1


class _Interrupted:
    """Commits that yield to other tasks, and lose the reply to one command."""

    def __init__(self, gateway: ServiceContext, failing_number: int = 0) -> None:
        self._commits = gateway.commits
        self._failing_number = failing_number
        self.count = 0
        self.gateway = replace(gateway, commits=self)

    async def commit(self, command: Any) -> Any:
        await asyncio.sleep(0)
        outcome = await self._commits.commit(command)
        self.count += 1
        if self.count == self._failing_number:
            raise CommitUnknownError("the node has crashed")
        return outcome


async def test_the_s3_api_returns_what_was_declared(sites: Sites) -> None:
    gateway = (await sites.add()).gateway
    await apply_declarations(gateway, _declared())

    await _assert_complete(gateway)
    root = Client(make_app(gateway), ROOT)
    for resource, path, text in (
        ("versioning", "Status", "Enabled"),
        ("object-lock", "Rule/DefaultRetention/Days", "7"),
        ("lifecycle", "Rule/Expiration/Days", "30"),
        ("cors", "CORSRule/AllowedMethod", "GET"),
        ("tagging", "TagSet/Tag/Key", "Team"),
        ("encryption", ".//SSEAlgorithm", "AES256"),
        ("notification", ".//Queue", "arn:minio:sqs::hook:webhook"),
    ):
        assert (await root.request("GET", f"/photos?{resource}")).texts(path) == [text]
    assert get_quota(gateway, "photos").max_bytes == 1024**2


@pytest.mark.parametrize(
    ("access", "statuses"),
    [
        ("none", [403, 403, 403]),
        ("read", [200, 403, 403]),
        ("download", [200, 200, 403]),
        ("upload", [403, 403, 200]),
        ("public", [200, 200, 200]),
    ],
)
@pytest.mark.parametrize("is_as_aws", [False, True])
async def test_anonymous_clients_get_only_the_declared_access(
    sites: Sites, access: str, statuses: list[int], *, is_as_aws: bool
) -> None:
    gateway = (await sites.add()).gateway
    settings = replace(gateway.settings, api=ApiBehavior(aws_bucket_defaults=is_as_aws))
    gateway = replace(gateway, settings=settings)
    text = f'declare.buckets = [{{name = "site", anonymous = "{access}"}}]'
    await apply_declarations(gateway, _declared(text))
    await _status(gateway, ROOT, "PUT", "/site/key")

    requests = ("GET", "/site/key"), ("GET", "/site"), ("PUT", "/site/new")
    assert [await _status(gateway, None, *request) for request in requests] == statuses


async def test_a_second_start_commits_nothing(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    commits = _Interrupted((await sites.add()).gateway)
    for _ in range(2):
        await apply_declarations(commits.gateway, _declared())
        assert commits.count == _COMMAND_COUNT

    assert {record.levelname for record in caplog.records} == {"INFO"}
    assert _SECRET not in caplog.text + repr(_declared())


@pytest.mark.parametrize("failing_number", range(1, _COMMAND_COUNT + 1))
async def test_a_start_after_a_crash_completes_the_work(sites: Sites, failing_number: int) -> None:
    gateway = (await sites.add()).gateway
    with pytest.raises(CommitUnknownError):
        await apply_declarations(_Interrupted(gateway, failing_number).gateway, _declared())
    assert await _status(gateway, _APP, "GET", "/private") in (403, 404)

    await apply_declarations(gateway, _declared())

    await _assert_complete(gateway)


async def test_nodes_that_start_together_create_everything_once(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    gateway = (await sites.add()).gateway
    nodes = [_Interrupted(gateway).gateway for _ in range(5)]

    await asyncio.gather(*(apply_declarations(node, _declared()) for node in nodes))

    await _assert_complete(gateway)
    assert [each for each in caplog.records if each.levelno >= logging.WARNING] == []


async def test_regions_that_start_together_converge_without_duplicates(sites: Sites) -> None:
    regions = [await sites.add(name) for name in ("eu", "us", "ap")]
    user_ids = set()
    for _ in range(2):
        for region in regions:
            sites.clock.now_ms += 1
            await apply_declarations(region.gateway, _declared())
        sites.clock.now_ms += 1
        await settle(*regions)
        for region in regions:
            await _assert_complete(region.gateway)

        iam = Iam(regions[0].gateway, *_ROOT_KEY)
        user_ids.add((await iam.GetUser(UserName="app"))["User"]["UserId"])
        await iam.DeleteAccessKey(UserName="app", AccessKeyId="app")
        arn = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
        await iam.DetachUserPolicy(UserName="app", PolicyArn=arn)
        await iam.DeleteUser(UserName="app")
        await settle(*regions)

    assert len(user_ids) == 2


async def test_a_key_that_an_operator_has_deactivated_stays_inactive(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    gateway = (await sites.add()).gateway
    await apply_declarations(gateway, _declared())
    await Iam(gateway, *_ROOT_KEY).UpdateAccessKey(
        UserName="app", AccessKeyId="app", Status="Inactive"
    )
    commits = _Interrupted(gateway)

    await apply_declarations(commits.gateway, _declared())

    assert commits.count == 0
    assert find_credentials(gateway, "app") is None
    assert "deactivated" in caplog.text


async def test_an_undeclared_policy_cannot_take_the_place_of_a_built_in_policy(
    sites: Sites,
) -> None:
    gateway = (await sites.add()).gateway
    document = '{"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}'
    iam = Iam(gateway, *_ROOT_KEY)
    await iam.CreatePolicy(PolicyName="readonly", PolicyDocument=document)

    text = 'declare.users = [{name = "app", policies = ["readonly"]}]'
    await apply_declarations(gateway, _declared(text))

    attached = await iam.all_of("ListAttachedUserPolicies", "AttachedPolicies", UserName="app")
    assert [each["PolicyArn"] for each in attached] == ["arn:aws:iam::aws:policy/readonly"]


async def test_a_key_that_cannot_be_decrypted_does_not_block_the_start(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    gateway = (await sites.add()).gateway
    await apply_declarations(gateway, _declared())
    settings = replace(gateway.settings, sealing_key=bytes(32))

    await apply_declarations(replace(gateway, settings=settings), _declared())

    assert "the declared secret will not work" in caplog.text


async def test_an_existing_bucket_gets_what_it_lacks_unless_another_account_owns_it(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    own, foreign = await sites.add(), await sites.add()
    for site, user in ((own, ROOT), (foreign, ALICE)):
        await _status(site.gateway, user, "PUT", "/photos")
        await apply_declarations(site.gateway, _declared())

    assert find_bucket(own.index, "photos").configurations == _declared().buckets[0].documents
    assert find_bucket(own.index, "photos").versioning == "Enabled"
    assert find_bucket(foreign.index, "photos").configurations == {}
    assert "belongs to another account" in caplog.text


async def test_a_user_with_two_keys_is_reported_and_does_not_block_the_start(
    sites: Sites, caplog: pytest.LogCaptureFixture
) -> None:
    gateway = (await sites.add()).gateway
    iam = Iam(gateway, *_ROOT_KEY)
    await iam.CreateUser(UserName="app")
    keys = [(await iam.CreateAccessKey(UserName="app"))["AccessKey"] for _ in range(2)]

    text = f'declare.users = [{{name = "app", access_key = "third", secret_key = "{_SECRET}"}}]'
    await apply_declarations(gateway, _declared(text))

    assert all(find_credentials(gateway, each["AccessKeyId"]) for each in keys)
    assert not find_credentials(gateway, "third")
    assert "AccessKeysPerUser" in caplog.text


class _Peer:
    """The region eu, whose last change to a permission has the timestamp 20."""

    name = "eu"

    def __init__(self, clock: FakeClock, told: dict[str, int] | None) -> None:
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._count = 0
        self.told = told
        self.has_kept_waiting = asyncio.Event()

    def handshake(self, _: str) -> RegionHandshake:
        self._clock.now_ms += round(startup.REGION_WAIT_S * 1000)
        self._count += 1
        if self._count == 5:
            self._loop.call_soon_threadsafe(self.has_kept_waiting.set)
        if (told := self.told) is None:
            raise RegionUnreachableError("eu is down")
        return RegionHandshake(1, "eu", "eu", 0, told=told, authorization_epoch=20)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("told", "received_hlc"),
    [
        pytest.param(None, 10, id="unreachable"),
        pytest.param({}, 20, id="in a full sync"),
        pytest.param({SETTINGS.region: 10}, 10, id="behind"),
        pytest.param({SETTINGS.region: 20}, 10, id="restored from a backup"),
    ],
)
@pytest.mark.parametrize("is_revoked", [True, False])
async def test_a_region_creates_nothing_before_it_has_the_changes_of_the_other_regions(
    sites: Sites,
    monkeypatch: pytest.MonkeyPatch,
    told: dict[str, int] | None,
    received_hlc: int,
    *,
    is_revoked: bool,
) -> None:
    monkeypatch.setattr(startup, "_POLL_INTERVAL_S", 0)
    monkeypatch.setattr(startup, "_SLOW_POLL_INTERVAL_S", 0)
    old, new = await sites.add("eu"), await sites.add("us")
    if is_revoked:
        await apply_declarations(old.gateway, _declared())
        iam = Iam(old.gateway, *_ROOT_KEY)
        await iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Inactive")
    await new.commit(NoteStream, f"{RECEIVED_PREFIX}eu", StreamPosition(1, received_hlc))
    peer, ready = _Peer(sites.clock, told), asyncio.Event()

    starting = startup.apply_at_startup(new.gateway, _declared(), [peer], ready.set)
    task, waiting = map(asyncio.create_task, (starting, peer.has_kept_waiting.wait()))
    await asyncio.wait([task, waiting], return_when=asyncio.FIRST_COMPLETED)
    assert ready.is_set()
    assert find_bucket(new.index, "photos") is None

    await old.sync_fully(new)
    await new.commit(NoteStream, f"{RECEIVED_PREFIX}eu", StreamPosition(2, 20))
    peer.told = {SETTINGS.region: 20}
    await task
    await settle(old, new)

    for site in (old, new):
        assert not is_anything_missing(site.gateway, _declared())
        assert (find_credentials(site.gateway, "app") is None) == is_revoked


@pytest.mark.parametrize("is_override", [False, True])
async def test_declarations_do_not_wait_for_a_region_that_is_away(sites, monkeypatch, is_override):
    monkeypatch.setattr(startup, "_POLL_INTERVAL_S", 0)
    monkeypatch.setattr(startup, "_SLOW_POLL_INTERVAL_S", 0)
    site, peer = await sites.add("us"), _Peer(sites.clock, None)
    opening = OPENING.update(Opening("new", 1, 0, is_override))
    await store_notes(site.gateway, OPENING.stream, opening)
    await declare_away(site.gateway, peer.name)

    task = asyncio.create_task(startup.apply_at_startup(site.gateway, _declared(), [peer], list))
    if is_override:
        await peer.has_kept_waiting.wait()
        assert find_bucket(site.index, "photos") is None
        await declare_away(site.gateway, peer.name, waives_expiry=True)
    await task

    assert not is_anything_missing(site.gateway, _declared())


async def test_a_node_is_not_ready_before_its_declarations_are_applied(sites: Sites) -> None:
    gateway = replace((await sites.add()).node.gateway, has_declared_state=lambda: False)

    routes = "live", "ready", "cluster", "cluster/read"
    statuses = [await _status(gateway, None, "GET", f"/minio/health/{each}") for each in routes]

    assert statuses == [200, 503, 503, 503]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"private"\n', '"photos"\n', r"buckets\[1\]\.name .*buckets\[0\] has the same name"),
        ("Expiration", "Expiry", r"\[0\]\.lifecycle \(photos\): the key Rules\[0\]\.Expiry is un"),
        (
            "Days = 30",
            "Days = 0",
            r"lifecycle \(photos\): Rules\[0\]\.Expiration\.Days: .* 1 or more",
        ),
        ("Filter = {}, ", "", r"Rules\[0\]: this rule has no Filter"),
        ('["GET"]', '["PATCH"]', r"cors \(photos\): .*PATCH"),
        ('Team = "web"', 'Team = "a,b"', r"tags \(photos\): Team: a tag value"),
        ('"AES256"', '"aws:kms"', r"encryption \(photos\): this server has no KMS key"),
        ('target = "hook"', 'target = "hock"', r"notifications \(photos\): .*hook:webhook"),
        ('anonymous = "read"', "policy = {Statement = []}", r"buckets\[0\]\.policy \(photos\)"),
        ('"Deny"', '"Refuse"', r"policies\[0\]\.document \(no-private\)"),
        ('["no-private"]', '["other"]', r"groups\[0\]\.policies \(limited\): .*'other'"),
        ('["limited"]', '["other"]', r"users\[0\]\.groups \(app\): .*'other'"),
        (
            _SECRET,
            "tiny",
            r"users\[0\]\.secret_key \(app\): the secret key is invalid: it must have 8",
        ),
        (f'secret_key = "{_SECRET}"', 'secret_key_file = "/absent"', r"_file \(app\): /absent"),
        ('name = "app"', 'name = "app"\naccess_key = "rucket"', r"access_key \(app\): another"),
        ('name = "app"', 'name = "Root"', "reserved for the root user"),
    ],
)
def test_a_mistake_is_reported_with_its_place(old: str, new: str, message: str) -> None:
    assert old in _TEXT
    with pytest.raises(ConfigurationError, match=message) as raised:
        _declared(_TEXT.replace(old, new))

    assert _SECRET not in str(raised.value)
    assert "tiny" not in str(raised.value)


async def test_websites_and_access_settings_are_added_to_an_existing_bucket(sites):
    gateway = (await sites.add()).gateway
    root = Client(make_app(gateway), ROOT)
    await root.request("PUT", "/site")
    text = """
    [[declare.buckets]]
    name = "site"
    ownership = "BucketOwnerEnforced"
    public_access_block.BlockPublicAcls = true
    website.IndexDocument.Suffix = "index.html"
    website.RoutingRules = [{Redirect = {HttpRedirectCode = "302"}}]
    object_lock = true
    retention_mode = "GOVERNANCE"
    retention_years = 2
    """
    await apply_declarations(gateway, _declared(text))

    for resource, path, value in (
        ("website", ".//HttpRedirectCode", "302"),
        ("ownershipControls", ".//ObjectOwnership", "BucketOwnerEnforced"),
        ("publicAccessBlock", "BlockPublicAcls", "true"),
        ("object-lock", ".//Years", "2"),
    ):
        assert (await root.request("GET", f"/site?{resource}")).texts(path) == [value]


@pytest.mark.parametrize("defaults", [{}, {"aws_bucket_defaults": True}, {"ignore_acls": True}])
async def test_a_restart_does_not_restore_a_revoked_acl(sites, defaults, caplog):
    declared = _declared('declare.buckets = [{name = "site", acl = "public-read"}]')
    gateway = (await sites.add()).gateway
    gateway = replace(
        gateway,
        settings=replace(
            gateway.settings, declared=declared.by_name(), api=ApiBehavior(**defaults)
        ),
    )
    await apply_declarations(gateway, declared)
    assert await _status(gateway, None, "GET", "/site") == 200
    assert "ACL does not match" not in caplog.text

    await Client(make_app(gateway), ROOT).request(
        "PUT", "/site?acl", headers={"x-amz-acl": "private"}
    )
    assert await _status(gateway, ROOT, "DELETE", "/site") == 409
    await apply_declarations(gateway, declared)

    assert await _status(gateway, None, "GET", "/site") == 403
    assert "ACL does not match" in caplog.text


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ('acl = "public"', "public-read"),
        ('acl = "public-read", ownership = "BucketOwnerEnforced"', "ACLs are disabled"),
        ('anonymous = "read", public_access_block.BlockPublicPolicy = true', "does not allow"),
        ('website.IndexDocument.Suffix = "a/b"', "index.html"),
    ],
)
def test_invalid_websites_and_access_settings_are_rejected(setting, reason):
    with pytest.raises(ConfigurationError, match=reason):
        _declared(f'declare.buckets = [{{name = "site", {setting}}}]')


_TAGS = "<Tagging><TagSet><Tag><Key>b</Key><Value>{}</Value></Tag>{}</TagSet></Tagging>"
_TAG = "<Tag><Key>a</Key><Value>1</Value></Tag>"
_RULE = (
    "<LifecycleConfiguration><Rule><ID>other</ID><Filter/><Status>Enabled</Status>"
    "<Expiration><Days>{}</Days></Expiration></Rule></LifecycleConfiguration>"
)


@pytest.mark.parametrize(
    ("resource", "document", "is_equal"),
    [
        ("tagging", _TAGS.format("", _TAG), True),
        ("tagging", _TAGS.format("2", _TAG), False),
        ("tagging", _TAGS.format("", ""), False),
        ("lifecycle", _RULE.format(30), True),
        ("lifecycle", _RULE.format(3), False),
    ],
)
async def test_an_equivalent_document_matches_as_in_a_stack(sites, resource, document, is_equal):
    gateway = (await sites.add()).gateway
    declared = _declared("""
        [[declare.buckets]]
        name = "site"
        tags = {a = "1", b = ""}
        lifecycle.Rules = [{Status = "Enabled", Filter = {}, Expiration = {Days = 30}}]
    """)
    await apply_declarations(gateway, declared)

    digest = {"content-md5": base64.b64encode(hashlib.md5(document.encode()).digest()).decode()}
    root = Client(make_app(gateway), ROOT)
    response = await root.request("PUT", f"/site?{resource}", document.encode(), headers=digest)

    assert response.status < 300
    owner = SimpleNamespace(canonical_id=ROOT.canonical_id)
    assert (review_bucket(gateway, owner, declared.buckets[0]).differences == []) == is_equal


async def test_a_public_policy_is_not_added_without_its_declared_restriction(sites):
    gateway = (await sites.add()).gateway
    for settings in (
        "public_access_block.BlockPublicAcls = true",
        'public_access_block.RestrictPublicBuckets = true, anonymous = "download"',
    ):
        declared = _declared(f'declare.buckets = [{{name = "site", {settings}}}]')
        await apply_declarations(gateway, declared)

    assert await _status(gateway, None, "GET", "/site") == 403


async def test_a_declared_policy_does_not_slip_past_a_concurrent_block(sites, monkeypatch, caplog):
    site = await sites.add()
    root, commit = Client(make_app(site.gateway), ROOT), site.gateway.commits.commit
    await root.request("PUT", "/photos")
    block = (
        b"<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
        b"</PublicAccessBlockConfiguration>"
    )

    async def overtaken(command):
        if getattr(command, "configuration", "") == "policy":
            assert (await root.request("PUT", "/photos?publicAccessBlock", block)).status == 200
        return await commit(command)

    monkeypatch.setattr(site.gateway.commits, "commit", overtaken)

    await apply_declarations(site.gateway, _declared())

    assert "policy" not in find_bucket(site.index, "photos").configurations
    assert "does not allow the declared public policy" in caplog.text
