"""Edited declarations take effect, and neither old files nor changes by hand widen access."""

import hashlib
import json
import tomllib
from dataclasses import replace

import pytest

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.ports.index import Table
from rucket.service.context import ApiBehavior
from rucket.service.declarations.access import key_item
from rucket.service.declarations.access.watching import DIFFERENT, SUPERSEDED, check_access
from rucket.service.declarations.applying import apply_declarations, restrict_access
from rucket.service.identity.iam import find_iam_user
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.identity.users import find_requester
from rucket.service.minio.users import put_access_key
from rucket.state.commands import PutEntities
from rucket.state.declarations import DECLARED_SECRET, values_by_owner
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, ROOT, SETTINGS
from tests.unit.in_process_client import Client
from tests.unit.service.replicating_sites import settle
from tests.unit.wire.iam_client import Iam

_RELEASED_VERSION = 9
_BUILT_IN = "arn:aws:iam::aws:policy/"


def _bucket(anonymous):
    return f'[[declare.buckets]]\nname = "data"\nanonymous = "{anonymous}"\n'


_PLAIN_BUCKET = '[[declare.buckets]]\nname = "data"\n'


def _user(secret="first-secret", policies=("readwrite",), key="app", groups=()):
    return (
        f'[[declare.users]]\nname = "app"\naccess_key = "{key}"\nsecret_key = "{secret}"\n'
        f"policies = {json.dumps(policies)}\ngroups = {json.dumps(groups)}\n"
    )


def _document(*actions, resource="data/*", effect="Allow", **more):
    statement = {"Effect": effect, "Action": actions, "Resource": f"arn:aws:s3:::{resource}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


def _policy(*actions):
    return f"[[declare.policies]]\nname = 'own'\ndocument = '{_document(*actions)}'\n"


def _group(*policies):
    return f'[[declare.groups]]\nname = "team"\npolicies = {json.dumps(policies)}\n'


class Store:
    """A site whose nodes start with the given files."""

    def __init__(self, site, region=SETTINGS.region):
        self.site = site
        self._settings = replace(site.gateway.settings, region=region)
        self.iam = Iam(site.gateway, ROOT.access_key_id, ROOT.secret_access_key)
        self._started = {}

    async def start(self, text, node="a", apply=apply_declarations):
        declared = read_declarations(Settings(**tomllib.loads(text)))
        api = ApiBehavior(aws_bucket_defaults=None)
        settings = replace(self._settings, api=api, declared=declared.by_name())
        self._started[node] = replace(self.site.gateway, settings=settings), declared, node
        await apply(*self._started[node])
        for key in ("open/k", "k"):
            await self.request(ROOT, "PUT", f"/data/{key}")

    async def problems(self, node="a"):
        return list((await check_access(*self._started[node])).values())

    async def request(self, user, method, target, body=b""):
        return await Client(make_app(self.site.gateway), user).request(method, target, body)

    async def may(self, user, method="GET", target="/data/k"):
        return (await self.request(user, method, target)).status == 200

    async def app_may(self, method="GET", secret="first-secret", key="app"):
        return await self.may(replace(ALICE, access_key_id=key, secret_access_key=secret), method)

    async def put_policy(self, document):
        assert (await self.request(ROOT, "PUT", "/data?policy", document.encode())).status < 300

    async def set_secret(self, secret):
        context = self.site.gateway
        self.site.gateway.clock.now_ms += 5000
        user = find_iam_user(context, find_requester(context, ROOT.name).account_id, "app")
        await put_access_key(context, user, NewAccessKey("app", secret))


@pytest.fixture
async def store(sites):
    return Store(await sites.add())


@pytest.fixture(params=["finalized", "not finalized"])
async def upgrade(request, sites, monkeypatch):
    """Returns a store of the previous release, which restarts with an edit in the new release."""
    monkeypatch.setattr(key_item, "_ORIGINAL_KEY_MS_MAX", 3000)  # A fake commit takes 2 s.
    store = Store(await sites.add(version=_RELEASED_VERSION))

    async def run(text):
        if request.param == "finalized":
            await store.site.finish_upgrade()
        await store.start(text)

    store.upgrade = run
    return store


async def test_an_edit_closes_the_bucket_and_replaces_the_secret(store):
    await store.start(_bucket("read") + _user())
    await store.start(_bucket("none") + _user("second-secret"))

    assert not await store.may(None)
    assert not await store.app_may()
    assert await store.app_may(secret="second-secret")
    assert await store.problems() == []
    assert b">false<" not in (await store.request(ROOT, "GET", "/data?publicAccessBlock")).body


@pytest.mark.parametrize("grant", ['anonymous = "download"', 'acl = "public-read"'])
async def test_a_new_public_grant_lifts_the_default_block_until_it_is_removed(store, grant):
    await store.start(_PLAIN_BUCKET)
    await store.start(_PLAIN_BUCKET + grant)
    assert await store.may(None, target="/data")

    await store.start(_PLAIN_BUCKET)
    assert not await store.may(None, target="/data")
    assert await store.problems() == []


async def test_a_new_public_grant_does_not_lift_a_block_that_was_set_by_hand(store):
    await store.start(_bucket("read"))
    options = "<BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>true"
    block = f"<PublicAccessBlockConfiguration>{options}</RestrictPublicBuckets>"
    block += "</PublicAccessBlockConfiguration>"
    await store.request(ROOT, "PUT", "/data?publicAccessBlock", block.encode())

    await store.start(_bucket("download"))

    assert not await store.may(None)
    assert await store.problems() == [DIFFERENT]


_NARROWED = pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param(_user(), _user(policies=["readonly"]), id="attachment"),
        pytest.param(
            _user(policies=["readonly", "readwrite"]), _user(policies=["readonly"]), id="removal"
        ),
        pytest.param(
            _policy("s3:*") + _user(policies=["own"]),
            _policy("s3:GetObject") + _user(policies=["own"]),
            id="document",
        ),
        pytest.param(
            _group("readwrite") + _user(policies=[], groups=["team"]),
            _group("readonly") + _user(policies=[], groups=["team"]),
            id="group",
        ),
        pytest.param(
            _group("readwrite") + _user(policies=["readonly"], groups=["team"]),
            _group("readwrite") + _user(policies=["readonly"]),
            id="membership",
        ),
    ],
)


@_NARROWED
async def test_narrowed_permissions_survive_old_files_until_the_revision_rises(store, old, new):
    old, new = _PLAIN_BUCKET + old, _PLAIN_BUCKET + new
    for node in "ab":
        await store.start(old, node)
    assert await store.app_may("PUT")

    for text, node in ((new, "a"), (old, "b"), (old, "new"), (old, "a")):
        await store.start(text, node)
        assert (await store.app_may(), await store.app_may("PUT")) == (True, False)
        assert await store.problems(node) == [SUPERSEDED] * (text == old)

    await store.start("declare.revision = 1\n" + old)
    assert await store.app_may("PUT")
    assert await store.problems() == []


async def test_an_old_file_brings_back_neither_a_public_bucket_nor_a_secret(store):
    old, new = _bucket("read") + _user(), _bucket("none") + _user("second-secret")
    for node in "ab":
        await store.start(old, node)
    await store.start(new)

    for node in ("b", "new", "a", "a"):
        await store.start(old, node)
        assert not await store.may(None)
        assert not await store.app_may()
        assert await store.app_may(secret="second-secret")
        assert await store.problems(node) == [SUPERSEDED] * 2

    await store.start(new)
    assert await store.problems() == []


async def test_a_node_whose_file_is_not_edited_yet_leaves_a_new_grant_alone(store):
    for node in "ab":
        await store.start(_bucket("none"), node)
    await store.start(_bucket("read"))
    await store.start(_bucket("none"), "b")
    assert await store.may(None)

    await store.start(_bucket("none"))  # Going back to less access needs no revision.
    await store.start(_bucket("read"), "b")
    assert not await store.may(None)


async def test_a_file_with_a_lower_revision_cannot_widen_access(store):
    await store.start("declare.revision = 2\n" + _bucket("read"))
    await store.start("declare.revision = 1\n" + _bucket("public"))

    assert (await store.may(None), await store.may(None, "PUT")) == (True, False)


async def test_removed_declarations_take_their_access_along(store):
    text = _bucket("read") + _user()
    await store.start(text)
    await store.start("", "other")
    assert await store.may(None)

    for restart in ("", text):
        await store.start(restart)
        assert not await store.may(None)
        assert not await store.app_may()
    attached = await store.iam.all_of(
        "ListAttachedUserPolicies", "AttachedPolicies", UserName="app"
    )
    assert attached == []

    await store.start("declare.revision = 1\n" + text)
    assert await store.may(None)
    assert await store.app_may()


async def test_a_file_without_a_policy_does_not_lift_its_deny(store):
    denial = _document("s3:GetObject", effect="Deny", Principal="*")
    await store.start(_PLAIN_BUCKET + f"policy = '{denial}'")
    await store.start(_PLAIN_BUCKET)

    assert not await store.may(ROOT)
    assert await store.problems() == []


async def test_a_key_with_a_new_id_ends_the_old_key(store):
    for key in ("first", "second", "third"):
        await store.start(_PLAIN_BUCKET + _user(key=key))

    assert [await store.app_may(key=it) for it in ("first", "second", "third")] == [0, 0, 1]


@pytest.mark.parametrize("ending", ["by hand", "in the file", "by revision"])
async def test_requests_pass_both_the_edited_policy_and_the_one_stored_by_hand(store, ending):
    by_hand = _document("s3:GetObject", "s3:PutObject", resource="data/open/*", Principal="*")
    declared = _document("s3:GetObject", Principal="*")
    text = _PLAIN_BUCKET + f"policy = '{declared}'"
    await store.start(_bucket("public"))
    await store.put_policy(by_hand)
    requests = ("GET", "/data/open/k"), ("PUT", "/data/open/k"), ("GET", "/data/k")

    for _ in range(2):
        await store.start(text)
        assert [await store.may(None, *each) for each in requests] == [True, False, False]
        assert await store.problems() == [DIFFERENT]

    if ending == "by hand":
        await store.put_policy(declared)
    elif ending == "in the file":
        await store.start(_PLAIN_BUCKET + f"policy = '{by_hand}'")
    else:
        await store.start("declare.revision = 1\n" + text)
    assert await store.problems() == []
    await store.put_policy(by_hand)
    assert await store.may(None, "PUT", "/data/open/k")


async def test_a_change_by_hand_stays_while_the_declaration_is_unchanged(store):
    await store.start(_bucket("read"))
    await store.put_policy(_document("s3:PutObject", Principal="*"))
    await store.start(_bucket("read"))

    assert await store.may(None, "PUT")
    assert await store.problems() == []


async def test_a_policy_attached_by_hand_cannot_outweigh_the_edited_list(store):
    await store.start(_PLAIN_BUCKET + _user())
    await store.iam.AttachUserPolicy(UserName="app", PolicyArn=f"{_BUILT_IN}AmazonS3FullAccess")

    await store.start(_PLAIN_BUCKET + _user(policies=["readonly"]))
    assert (await store.app_may(), await store.app_may("PUT")) == (True, False)
    assert await store.problems() == [DIFFERENT]

    await store.iam.DetachUserPolicy(UserName="app", PolicyArn=f"{_BUILT_IN}AmazonS3FullAccess")
    assert await store.problems() == []


async def test_requests_pass_both_documents_of_a_managed_policy(store):
    user = _PLAIN_BUCKET + _user(policies=["own"])
    await store.start(user + _policy("s3:*"))
    (policy,) = await store.iam.all_of("ListPolicies", "Policies", Scope="Local")
    by_hand = _document("s3:GetObject", "s3:PutObject")
    await store.iam.CreatePolicyVersion(
        PolicyArn=policy["Arn"], PolicyDocument=by_hand, SetAsDefault=True
    )

    await store.start(user + _policy("s3:GetObject", "s3:DeleteObject"))

    app = replace(ALICE, access_key_id="app", secret_access_key="first-secret")
    responses = [await store.request(app, it, "/data/k") for it in ("GET", "PUT", "DELETE")]
    assert [each.status for each in responses] == [200, 403, 403]
    assert await store.problems() == [DIFFERENT]


async def test_a_policy_can_be_edited_more_often_than_it_can_have_versions(store):
    for action in ("DeleteObject", "GetObjectAcl", "ListBucket", "PutObjectAcl", "*", "PutObject"):
        await store.start(_PLAIN_BUCKET + _user(policies=["own"]) + _policy(f"s3:{action}"))

    assert await store.app_may("PUT")
    assert await store.problems() == []


async def test_no_secret_works_if_it_was_changed_both_by_hand_and_in_the_file(store):
    await store.start(_PLAIN_BUCKET + _user())
    await store.set_secret("secret-by-hand")
    text = _PLAIN_BUCKET + _user("second-secret")
    secrets = "first-secret", "secret-by-hand", "second-secret"

    await store.start(text)
    assert [await store.app_may(secret=each) for each in secrets] == [False] * 3
    assert await store.problems() == [DIFFERENT]

    await store.start("declare.revision = 1\n" + text)
    assert [await store.app_may(secret=each) for each in secrets] == [False, False, True]
    assert await store.problems() == []


async def test_a_deactivated_key_gets_its_new_secret_but_stays_inactive(store):
    await store.start(_PLAIN_BUCKET + _user())
    await store.iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Inactive")

    await store.start(_PLAIN_BUCKET + _user("second-secret"))
    assert not await store.app_may(secret="second-secret")
    assert await store.problems() == [DIFFERENT]

    await store.iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Active")
    assert (await store.app_may(), await store.app_may(secret="second-secret")) == (False, True)
    assert await store.problems() == []


async def test_the_record_contains_no_secret_and_no_plain_digest(store):
    await store.start(_user())

    rows = b"".join(row for _, row in store.site.index.scan(Table.ENTITIES, b"", None, 1000))
    assert b"first-secret" not in rows
    assert hashlib.sha256(b"app\0first-secret").digest() not in rows


@pytest.mark.parametrize("node", ["a", "new"])
async def test_a_declared_key_returns_after_a_restore_without_the_secrets(store, node):
    await store.start(_PLAIN_BUCKET + _user())
    await store.iam.DeleteAccessKey(UserName="app", AccessKeyId="app")
    tokens = values_by_owner(store.site.index, DECLARED_SECRET)
    await store.site.commit(PutEntities, tuple(DECLARED_SECRET.write(it, None) for it in tokens))

    await store.start(_PLAIN_BUCKET + _user(), node)

    assert await store.app_may()
    assert await store.problems(node) == []


@pytest.mark.parametrize("bucket", [_bucket("none"), _PLAIN_BUCKET], ids=["none", "removed"])
async def test_an_edit_together_with_the_upgrade_ends_the_old_access(upgrade, bucket):
    await upgrade.start(_bucket("read") + _user())
    await upgrade.upgrade(bucket + _user("second-secret"))

    assert not await upgrade.may(None)
    assert not await upgrade.app_may()
    assert await upgrade.app_may(secret="second-secret")
    assert await upgrade.problems() == []

    await upgrade.start(_bucket("read") + _user(), "b")
    assert not await upgrade.may(None)
    assert not await upgrade.app_may()


@_NARROWED
async def test_permissions_can_be_narrowed_together_with_the_upgrade(upgrade, old, new):
    await upgrade.start(_PLAIN_BUCKET + old)
    await upgrade.upgrade(_PLAIN_BUCKET + new)
    assert (await upgrade.app_may(), await upgrade.app_may("PUT")) == (True, False)

    await upgrade.start(_PLAIN_BUCKET + old, "b")
    assert not await upgrade.app_may("PUT")


async def test_an_upgrade_does_not_bring_back_what_was_replaced_by_hand(upgrade):
    text = _bucket("public") + _user()
    await upgrade.start(text)
    await upgrade.put_policy(_document("s3:GetObject", Principal={"AWS": ["*"]}))
    await upgrade.set_secret("secret-by-hand")

    await upgrade.upgrade(text)

    assert (await upgrade.may(None), await upgrade.may(None, "PUT")) == (True, False)
    assert not await upgrade.app_may()
    assert await upgrade.problems() == [DIFFERENT] * 2


async def test_an_upgrade_keeps_access_that_the_file_says_nothing_about(upgrade):
    text = _PLAIN_BUCKET + _user(policies=["readonly"])
    await upgrade.start(text)
    await upgrade.request(ROOT, "DELETE", "/data?publicAccessBlock")
    await upgrade.put_policy(_document("s3:GetObject", Principal="*"))
    await upgrade.iam.AttachUserPolicy(UserName="app", PolicyArn=f"{_BUILT_IN}readwrite")

    await upgrade.upgrade(text)

    assert await upgrade.may(None)
    assert await upgrade.app_may("PUT")
    assert await upgrade.problems() == []


async def test_a_key_whose_id_changes_together_with_the_upgrade_stops_working(upgrade):
    await upgrade.start(_PLAIN_BUCKET + _user())
    await upgrade.upgrade(_PLAIN_BUCKET + _user("second-secret", key="new"))

    assert not await upgrade.app_may()
    assert await upgrade.app_may(secret="second-secret", key="new")


async def test_a_region_that_is_cut_off_restricts_at_once_and_widens_later(sites):
    eu, us = [Store(await sites.add(name), name) for name in ("eu", "us")]
    old = _bucket("read") + _user()
    new = _bucket("upload") + _user("second-secret", ["readonly"])
    for region in (eu, us):
        await region.start(old)
        await settle(eu.site, us.site)

    await eu.start(new, apply=restrict_access)
    await us.start(old)
    assert not await eu.app_may()

    for region in (eu, us):
        assert not await region.may(None)
        assert not await region.may(None, "PUT")
        assert await region.app_may(secret="second-secret")
        assert not await region.app_may("PUT", "second-secret")
        await settle(eu.site, us.site)

    await eu.start(new)
    await settle(eu.site, us.site)
    await us.start(old)
    assert (await us.may(None), await us.may(None, "PUT")) == (False, True)
    assert not await us.app_may()
    await us.start(new)
    assert await eu.problems() == await us.problems() == []
