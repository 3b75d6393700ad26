"""Imported buckets keep their settings, and existing buckets are not changed silently."""

from typing import Any

import pytest

from tests.unit.importer.exports import SECRET, iam_files, policy, statement, statuses
from tests.unit.state.applied_log import dump


def _public(effect: str, action: str, resource: str, **more: Any) -> dict[str, Any]:
    return statement(effect, action, resource, **{"Principal": {"AWS": ["*"]}, **more})


def _lifecycle(**rules: str) -> str:
    texts = (f"<Rule><ID>{n}</ID><Status>Enabled</Status>{t}</Rule>" for n, t in rules.items())
    return f"<LifecycleConfiguration>{''.join(texts)}<ExpiryUpdatedAt/></LifecycleConfiguration>"


def _notification(target: str) -> str:
    return (
        "<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>"
        f"<Queue>arn:minio:sqs::{target}</Queue></QueueConfiguration></NotificationConfiguration>"
    )


_EXPIRE = "<Filter><Prefix>logs/</Prefix></Filter><Expiration><Days>3</Days></Expiration>"
_PHOTOS = {
    "photos/versioning.xml": "<VersioningConfiguration><Status>Enabled</Status>"
    "</VersioningConfiguration>",
    "photos/object-lock.xml": "<ObjectLockConfiguration><ObjectLockEnabled>Enabled"
    "</ObjectLockEnabled></ObjectLockConfiguration>",
    "photos/tagging.xml": "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet>"
    "</Tagging>",
    "photos/lifecycle.xml": _lifecycle(logs=_EXPIRE),
    "photos/quota.json": {"quota": 1000, "quotatype": "hard"},
    "photos/policy.json": policy(_public("Allow", "GetObject", "photos/*")),
    "photos/notification.xml": "<NotificationConfiguration/>",
    "photos/bucket-targets.json": "<BucketTargets></BucketTargets>",
}


def test_only_the_first_real_import_writes_anything(server) -> None:
    index = server.setting.node.index
    empty = dump(index)
    predicted = server.run_import(_PHOTOS, is_dry_run=True)
    assert dump(index) == empty

    assert server.run_import(_PHOTOS) == predicted

    assert list(statuses(predicted).values()) == ["created"] * 7
    imported = dump(index)
    assert set(statuses(server.run_import(_PHOTOS)).values()) == {"unchanged"}
    assert dump(index) == imported
    assert server.request("root", "PUT", "/photos/a", bytes(1001)).error_code == "QuotaExceeded"


def test_different_existing_settings_are_reported_and_kept(server) -> None:
    server.run_import(_PHOTOS)
    before = dump(server.setting.node.index)
    changed = {
        "photos/versioning.xml": _PHOTOS["photos/versioning.xml"].replace("Enabled", "Suspended"),
        "photos/lifecycle.xml": _lifecycle(logs=_EXPIRE.replace("logs/", "")),
        "photos/quota.json": {"size": 2000},
        "photos/policy.json": policy(_public("Allow", "PutObject", "photos/*")),
    }

    results = statuses(server.run_import(changed))

    assert list(results.values()) == ["unchanged", *["conflict"] * 4]
    assert dump(server.setting.node.index) == before


def test_existing_objects_are_published_or_expired_only_on_request(server) -> None:
    server.request("root", "PUT", "/photos")
    server.request("root", "PUT", "/photos/private", b"x")

    results = statuses(server.run_import(_PHOTOS))

    assert results["bucket policy photos"] == results["lifecycle photos"] == "conflict"
    assert not server.may(None, "GET", "/photos/private")
    server.run_import(_PHOTOS, changes_used_buckets=True)
    assert server.may(None, "GET", "/photos/private")


def test_the_bucket_of_another_account_is_left_alone(server) -> None:
    server.runner.run(server.setting.alice.request("PUT", "/photos"))

    assert statuses(server.run_import(_PHOTOS)) == {"bucket photos": "conflict"}


def test_a_deny_in_a_bucket_policy_neither_binds_nor_frees_signed_requests(server) -> None:
    user = {"secretKey": SECRET, "status": "enabled"}
    server.run_import(iam_files(users={"ann": user}))
    document = policy(
        _public("Allow", "PutObject", "data/*"),
        _public("Deny", "PutObject", "data/keep/*"),
        _public("Allow", "ListBucket", "data", Principal={"AWS": ["ann"]}),
    )

    results = server.run_import({"data/policy.json": document})

    assert "Statement 3 was left out" in results["bucket policy data"].notes[0]
    assert server.may(None, "PUT", "/data/a")
    assert server.may("root", "PUT", "/data/keep/a")
    for key in (None, "ann"):
        assert not server.may(key, "PUT", "/data/keep/a")
        assert not server.may(key, "GET", "/data")


def test_a_bucket_policy_for_all_objects_does_not_open_the_bucket_itself(server) -> None:
    server.run_import({"data/policy.json": policy(_public("Allow", "*", "data/*"))})

    assert server.may(None, "PUT", "/data/a")
    assert not server.may(None, "GET", "/data")
    assert not server.may(None, "DELETE", "/data?policy")


@pytest.mark.parametrize("broken", [{"Principal": None}, {"Action": 5}, {"Condition": "x"}])
def test_a_bucket_stays_private_if_its_deny_cannot_be_read(server, broken) -> None:
    allow, deny = _public("Allow", "PutObject", "data/*"), _public("Deny", "PutObject", "data/a")

    results = server.run_import({"data/policy.json": policy(allow, deny | broken)})

    assert statuses(results)["bucket policy data"] == "failed"
    assert not server.may(None, "PUT", "/data/a")


def test_a_lifecycle_rule_loses_unknown_actions_but_never_a_filter(server) -> None:
    document = _lifecycle(
        tiered=f"{_EXPIRE}<Transition><Days>1</Days><StorageClass>WARM</StorageClass></Transition>",
        filtered=_EXPIRE.replace("<Prefix>logs/</Prefix>", "<Suffix>.log</Suffix>"),
    )

    notes = server.run_import({"data/lifecycle.xml": document})["lifecycle data"].notes

    assert "tiered: Transition was left out" in notes[0]
    assert "filtered was left out" in notes[1]
    assert server.request("root", "GET", "/data?lifecycle").texts("Rule/ID") == ["tiered"]


@pytest.mark.parametrize(
    ("target", "status"), [("A:webhook", "failed"), ("A:mqtt", "failed"), ("A:nsq", "skipped")]
)
def test_a_missing_notification_target_is_named_in_a_dry_run(server, target, status) -> None:
    results = server.run_import({"data/notification.xml": _notification(target)}, is_dry_run=True)

    assert results["notification data"].status == status
    assert target in results["notification data"].notes[0]


def test_replication_is_named_without_the_credentials_of_its_targets(server) -> None:
    files = {"data/quota.json": {}, "data/replication.xml": "x", "data/bucket-targets.json": SECRET}

    results = server.run_import(files)

    assert list(statuses(results).values()) == ["unchanged", "skipped", "skipped"]
    assert SECRET not in str(results)
