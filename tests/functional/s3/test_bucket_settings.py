"""How buckets are configured by the Pulumi provider, against a real server."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.settings_file.bucket_settings import read_bucket_settings
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.settings_file.bucket_documents import (
    REFUSED_BY_S3,
    cors,
    encryption,
    lock,
    policy,
    rule,
    website,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.target import Target

KEYS = {"master_key": "5e" * 32, "kms_keys": [f"first:{'6f' * 32}"]}
WEBHOOK = {"name": "hook", "url": "http://127.0.0.1:1/"}
HOOK = {"notifications": {"webhook": [WEBHOOK]}}
pytestmark = pytest.mark.parametrize(
    "target",
    [pytest.param({"storage": {"encryption": KEYS}, **HOOK}, id="with-keys")],
    indirect=True,
)

EVERYBODY = {"Type": "Group", "URI": "http://acs.amazonaws.com/groups/global/AllUsers"}
DATED = {
    "Expiration": {"Date": "2040-01-01"},
    "Transitions": [{"Days": 0, "StorageClass": "STANDARD_IA"}],
}
MOVED = {
    "Condition": {"KeyPrefixEquals": "old/"},
    "Redirect": {"ReplaceKeyPrefixWith": "new/", "HttpRedirectCode": "301"},
}
TAGGED = {"Filter": {"And": {"Prefix": "a", "Tags": [{"Key": "k", "Value": "v"}]}}}
ONE_AND_ANOTHER: tuple[tuple[dict[str, Any], dict[str, Any]], ...] = (
    ({"versioning": "Enabled"}, {"versioning": "Suspended"}),
    ({"ownership": "BucketOwnerPreferred"}, {"ownership": "BucketOwnerEnforced"}),
    (
        {"public_access_block": {"BlockPublicAcls": True}},
        {"public_access_block": {"RestrictPublicBuckets": True}},
    ),
    ({"acl": "public-read"}, {"acl": {"Grants": [{"Grantee": EVERYBODY, "Permission": "WRITE"}]}}),
    (policy(), policy(Action=["s3:Get*"])),
    (lock(Mode="GOVERNANCE", Days=3), lock(Mode="GOVERNANCE", Years=1)),
    (encryption(SSEAlgorithm="AES256"), encryption(SSEAlgorithm="aws:kms")),
    (rule(**TAGGED), rule(Filter=None, **DATED)),
    (cors(), cors(AllowedHeaders=["x-*"], MaxAgeSeconds=60)),
    (website(), website(ErrorDocument={"Key": "404.html"}, RoutingRules=[MOVED])),
    ({"tags": {"team": "web"}}, {"tags": {"team": "web", "cost centre": ""}}),
)
# S3 knows no way back to a bucket without them.
STAYS = {"versioning": "Suspended", "object_lock": {"ObjectLockEnabled": "Enabled"}}


@pytest.fixture
def connection(target: Target) -> Connection:
    owner = target.owner
    return Connection(target.endpoint, target.region, owner.access_key, owner.secret_key)


@pytest.fixture
def buckets(connection: Connection) -> Iterator[Buckets]:
    with Buckets(connection) as found:
        yield found


def of_bucket(settings: dict[str, Any], bucket: str) -> dict[str, Any]:
    """The settings with this bucket in their policies."""
    text = json.dumps(settings).replace("arn:aws:s3:::photos", f"arn:aws:s3:::{bucket}")
    return dict(json.loads(text))


@pytest.mark.parametrize(
    ("one", "another"), ONE_AND_ANOTHER, ids=[next(iter(one)) for one, _ in ONE_AND_ANOTHER]
)
def test_a_setting_is_seen_as_declared_changed_and_taken_away(
    buckets: Buckets, bucket: str, one: dict[str, Any], another: dict[str, Any]
) -> None:
    """What isn't as declared is seen as what it is, and healed by writing what is declared."""
    ((name, declared),) = read_bucket_settings(of_bucket(one, bucket), "", bucket).items()
    changed = read_bucket_settings(of_bucket(another, bucket), "", bucket)
    new = buckets.settings(bucket, {name: None})

    buckets.configure(bucket, {name: declared})
    seen = buckets.settings(bucket, {name: declared})
    buckets.configure(bucket, changed)
    drifted = buckets.settings(bucket, {name: declared})
    buckets.configure(bucket, {name: None})

    assert seen == {name: declared}
    assert drifted[name] != declared
    assert buckets.settings(bucket, {name: None}) == {name: STAYS.get(name, new[name])}


@pytest.mark.parametrize(("wrong", "place"), [case[:2] for case in REFUSED_BY_S3])
def test_what_a_stack_file_may_not_have_the_server_refuses(
    buckets: Buckets, bucket: str, wrong: dict[str, Any], place: str
) -> None:
    """So the stack file forbids nothing that would work."""
    del place
    with pytest.raises(ResourceRefused):
        buckets.configure(bucket, of_bucket(wrong, bucket))


def test_settings_change_together_whatever_they_were(buckets: Buckets, bucket: str) -> None:
    """Neither a public bucket that becomes private nor the way back is refused for the order."""
    public = {"acl": "public-read", **of_bucket(policy(), bucket)}
    private = {
        "ownership": "BucketOwnerEnforced",
        "public_access_block": {"BlockPublicAcls": True, "BlockPublicPolicy": True},
    }

    for wanted, gone in ((public, private), (private, public), (public, private)):
        buckets.configure(bucket, {**dict.fromkeys(gone), **wanted})

        assert buckets.settings(bucket, wanted) == wanted


def test_a_policy_that_keeps_us_out_is_seen_and_replaced(buckets: Buckets, bucket: str) -> None:
    """Who owns the bucket may always change its policy."""
    shut = of_bucket(
        policy(Effect="Deny", Action=["s3:*Tagging"], Resource="arn:aws:s3:::photos"), bucket
    )
    wanted = {"tags": {"team": "web"}, **of_bucket(policy(), bucket)}
    buckets.configure(bucket, shut)

    seen = buckets.settings(bucket, wanted)
    buckets.configure(bucket, wanted)

    assert seen["tags"] == "can't be read: AccessDenied"
    assert buckets.settings(bucket, wanted) == wanted


def test_a_resource_notices_what_somebody_changed_and_puts_it_right(
    connection: Connection, buckets: Buckets, new_bucket_name: str
) -> None:
    """In what is declared; the rest of the bucket isn't looked at."""
    kind, name = BucketKind(connection), new_bucket_name
    inputs = {"bucket": name, "force_destroy": True, "tags": {"team": "web"}, **cors()}
    _, state = kind.create(inputs)
    as_made = kind.read(name, state, inputs)

    buckets.configure(name, {"tags": {"by": "hand"}, "versioning": "Enabled"})
    changed = kind.read(name, state, inputs)
    assert as_made is not None
    assert changed is not None
    kind.update(name, changed.state, inputs)
    healed = kind.read(name, state, inputs)

    assert kind.diff(as_made.state, inputs) == {}
    assert kind.diff(changed.state, inputs) == {"tags": Effect.UPDATE}
    assert healed == as_made
    assert buckets.settings(name, {"versioning": None}) == {"versioning": "Enabled"}


@pytest.fixture
def as_root(target: Target, root_credentials) -> Connection:
    return Connection(
        target.endpoint, target.region, root_credentials.access_key, root_credentials.secret_key
    )


@pytest.fixture
def root_bucket(as_root: Connection) -> Iterator[str]:
    yield "stack-bucket"
    with Buckets(as_root) as buckets:
        buckets.delete("stack-bucket", force=False)


def stack_inputs(name: str, **settings: Any) -> dict[str, Any]:
    node = {"name": "a", "port": 9000, "metrics_port": 9001, "devices": [{"path": "data"}]}
    region = {"name": "eu", "nodes": [node], "buckets": [{"name": name, **settings}]}
    (bucket,) = read_topology({"settings": HOOK, "regions": [region]}).regions[0].buckets
    return {"bucket": name, **bucket.settings}


def test_quotas_and_notification_rules_are_applied_refreshed_and_removed(as_root, root_bucket):
    kind, admin, name = BucketKind(as_root), AdminClient(as_root), root_bucket
    rules = [{"target": "hook", "prefix": "a b+", "suffix": ".jpg"}]
    inputs = stack_inputs(name, quota_bytes="1MiB", quota_objects=0, notifications=rules)
    _, state = kind.create(inputs)
    assert kind.read(name, state, inputs).state == inputs
    quota = admin.setting(f"/buckets/{name}/quota")
    assert (quota["max_bytes"], quota["max_objects"]) == (2**20, 0)

    admin.change_setting(f"/buckets/{name}/quota", {"max_objects": None})
    with Buckets(as_root) as buckets:
        buckets.configure(name, {"notifications": None})
    drifted = kind.read(name, state, inputs).state
    assert kind.diff(drifted, inputs).keys() == {"quota_objects", "notifications"}
    state = kind.update(name, drifted, inputs)
    assert kind.read(name, state, inputs).state == inputs

    kind.update(name, state, stack_inputs(name))
    assert kind.diff(kind.read(name, state, inputs).state, stack_inputs(name)) == {}


def test_a_stack_keeps_the_quota_and_rules_that_it_never_declared(as_root, root_bucket):
    kind, name = BucketKind(as_root), root_bucket
    outside = stack_inputs(name, quota_objects=5, notifications=[{"target": "hook"}])
    kind.create(outside)
    inputs = stack_inputs(name)

    refreshed = kind.read(name, kind.create(inputs)[1], inputs).state
    kind.update(name, refreshed, stack_inputs(name, quota_bytes=100, tags={"team": "web"}))

    assert refreshed == inputs == {"bucket": name}
    assert kind.read(name, outside, outside).state == outside


def test_rate_limits_and_compression_are_applied_refreshed_and_removed(as_root, root_bucket):
    kind, admin, name = BucketKind(as_root), AdminClient(as_root), root_bucket
    rates = {"read_bytes_per_s": "1GiB"}
    inputs = stack_inputs(name, rate_limits=rates, compression="zstd", compress_encrypted=True)
    _, state = kind.create(inputs)
    assert kind.read(name, state, inputs).state == inputs

    admin.change_setting(f"/buckets/{name}/rate-limits", {"write_requests_per_s": 1})
    admin.change_setting(f"/buckets/{name}/compression", {"algorithm": "none"})
    drifted = kind.read(name, state, inputs).state
    assert kind.diff(drifted, inputs).keys() == {"rate_limits", "compression", "compress_encrypted"}
    state = kind.update(name, drifted, inputs)
    assert kind.read(name, state, inputs).state == inputs

    kind.update(name, state, stack_inputs(name))
    assert admin.setting(f"/buckets/{name}/rate-limits")["read_bytes_per_s"] is None
    assert admin.setting(f"/buckets/{name}/compression")["algorithm"] is None
