from fnmatch import fnmatchcase

import pulumi
import pytest

from rucket.config.tables.backup import BackupSettings
from rucket_platform.components.restores import check_restore
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.backup_section import backup_settings
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.backups import destinations_first, with_backups

KEY = {"access_key_id": "backup", "secret_access_key": "backup-secret"}
OUTSIDE = {"url": "https://s3.example.com", "bucket": "backups", "credentials": KEY}
TO_US = {"region": "us"}
EXPIRY = {"Expiration": {"Days": 30}}


def stack(eu, us=None, **fields):
    regions = [
        {
            "name": name,
            "nodes": [{"name": name, "port": port, "metrics_port": port + 1}],
            "backup": backup,
        }
        for name, port, backup in (("eu", 9000, eu), ("us", 9010, us))
    ]
    return {"regions": regions, **fields}


def with_rule(rule):
    declared, lifecycle = stack(TO_US), {"Rules": [{"ID": "rule", "Status": "Enabled", **rule}]}
    declared["regions"][1]["buckets"] = [{"name": "rucket-backup-eu", "lifecycle": lifecycle}]
    return declared


@pytest.mark.parametrize(
    "rule",
    [
        EXPIRY | {"Filter": {"Prefix": "europe/"}},
        EXPIRY | {"Filter": {"Tag": {"Key": "temporary", "Value": "yes"}}},
        EXPIRY | {"Status": "Disabled"},
        {"Expiration": {"ExpiredObjectDeleteMarker": True}},
        {"NoncurrentVersionExpiration": {"NoncurrentDays": 30}},
    ],
)
def test_the_bucket_may_have_a_lifecycle_rule_that_spares_the_backups(rule):
    (bucket,) = with_backups(read_topology(with_rule(rule))).regions[1].buckets

    assert "lifecycle" in bucket.settings


@pytest.mark.parametrize(
    ("name", "fields", "message"),
    [("europe", {}, "Choose from: eu, us"), ("eu", {"replicate": True}, "from the other regions")],
)
def test_an_impossible_restore_is_refused(monkeypatch, name, fields, message):
    monkeypatch.setenv("RUCKET_RESTORE_REGION", name)

    with pytest.raises(pulumi.RunError, match=message):
        check_restore(read_topology(stack(OUTSIDE, **fields)))


def test_the_destination_comes_first_and_gets_a_retained_bucket_and_a_restricted_user():
    us, eu = destinations_first(with_backups(read_topology(stack(TO_US))))

    assert (eu.name, eu.buckets, eu.users) == ("eu", (), ())
    assert [(one.name, one.is_retained) for one in us.buckets] == [("rucket-backup-eu", True)]
    assert [one["Resource"] for one in us.users[0].policy["Statement"]] == [
        "arn:aws:s3:::rucket-backup-eu",
        "arn:aws:s3:::rucket-backup-eu/eu/*",
        ["arn:aws:s3:::rucket-backup-eu/*"],
    ]


def test_the_server_accepts_the_settings_of_an_outside_bucket():
    backup = OUTSIDE | {"interval": "1h30m", "keep": 3, "prefix": "/a/b/", "s3_region": "far"}
    topology = read_topology(stack(backup, replicate=True))

    read = BackupSettings(
        **backup_settings(topology.regions[0].backup), access_key="key", secret_key="secret"
    )

    assert (read.target, read.region) == ("s3://backups/a/b", "far")
    assert (read.interval_s, read.keep) == (5400, 3)


@pytest.mark.parametrize(
    ("declared", "message"),
    [
        (stack({}), "backup.url: this field is missing"),
        (stack({"region": "eu"}), "Choose from: us"),
        (stack(TO_US, {"region": "eu"}), "store each other's backups"),
        (stack(TO_US, replicate=True), "copied back"),
        (stack(TO_US | OUTSIDE), "only to a bucket outside"),
        (stack(TO_US | {"interval": "daily"}), "not a duration"),
        (stack(TO_US | {"keep": 0}), "from 1 to 1000"),
        (stack(TO_US | {"prefix": "*"}), "not a valid prefix"),
        (stack(TO_US | {"bucket": "A"}), "not a valid bucket name"),
        (stack(OUTSIDE | {"url": "https://me:secret@example.com"}), "without a path or a password"),
        (stack(OUTSIDE, OUTSIDE | {"prefix": "eu"}), "region eu uses this prefix"),
        (stack(OUTSIDE, OUTSIDE | {"prefix": "eu/blobs"}), "overlaps"),
        (stack(OUTSIDE, OUTSIDE | {"prefix": "eu", "url": OUTSIDE["url"] + "/"}), "this prefix"),
        (with_rule(EXPIRY), "expires current objects"),
        (with_rule(EXPIRY | {"Filter": {"Prefix": "eu/blobs"}}), "expires current objects"),
        (stack(TO_US, settings={"backup": {"keep": 2}}), "controlled by the region's `backup`"),
        (stack(None, encryption={"key_version": 0}), "1 or more"),
        (
            stack(None, encryption={}, settings={"storage.encryption": {"key_file": "/keys"}}),
            "RUCKET_IMPORT_KEYS",
        ),
    ],
)
def test_an_unsafe_declaration_is_refused(declared, message):
    with pytest.raises(TopologyError, match=message):
        read_topology(declared)


def allowed(declared, action):
    """Return the resources on which the backup user of eu may perform an action."""
    regions = with_backups(read_topology(declared)).regions
    (user,) = (one for region in regions for one in region.users if one.name == "rucket-backup-eu")
    resources = [one["Resource"] for one in user.policy["Statement"] if action in one["Action"]]
    return {
        arn.removeprefix("arn:aws:s3:::")
        for each in resources
        for arn in ([each] if isinstance(each, str) else each)
    }


def test_earlier_backups_in_the_default_bucket_are_readable_but_not_writable():
    declared = stack(TO_US | {"prefix": "second"})

    assert "rucket-backup-eu/*" in allowed(declared, "s3:GetObject")
    for action in ("s3:PutObject", "s3:DeleteObject"):
        assert allowed(declared, action) == {"rucket-backup-eu/second/*"}


def test_only_earlier_prefixes_are_readable_in_another_bucket():
    declared = stack(TO_US | {"bucket": "shared", "prefix": "eu-3"})

    assert allowed(declared, "s3:GetObject") == {
        f"shared/{prefix}/*" for prefix in ("eu", "eu-1", "eu-2", "eu-3")
    }


@pytest.mark.parametrize("prefix", ["eu", "eu/ap", "ap"])
def test_the_backups_of_another_region_are_never_readable(prefix):
    declared = stack(TO_US | {"prefix": "eu-2"})
    backup = TO_US | {"bucket": "rucket-backup-eu", "prefix": prefix}
    nodes = [{"name": "ap", "port": 9020, "metrics_port": 9021}]
    declared["regions"].append({"name": "ap", "nodes": nodes, "backup": backup})

    for pattern in allowed(declared, "s3:GetObject"):
        assert not fnmatchcase(f"rucket-backup-eu/{prefix}/manifest", pattern)
