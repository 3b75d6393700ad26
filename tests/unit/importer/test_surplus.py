"""A comparison names the access that was removed on MinIO after the first import."""

import json

from rucket.importer.destination import Destination
from rucket.importer.surplus import Surplus
from tests.unit.fakes import FakeRandom
from tests.unit.importer.exports import SECRET, iam_files, policy, statement

_USER = {"secretKey": SECRET, "status": "enabled"}
_KEY = {
    "parent": "alice",
    "secretKey": SECRET,
    "status": "on",
    "expiration": "1970-01-01T00:00:00Z",
}
_PUBLIC = policy(statement("Allow", "GetObject", "photos/*", Principal={"AWS": ["*"]}))
_RULE = "<Rule><ID>a</ID><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>"
_IDENTITIES = iam_files(
    policies={"read": policy(statement("Allow", "GetObject", "*"))},
    users={"alice": _USER, "bob": _USER},
    groups={"staff": {"status": "enabled", "members": ["bob"]}},
    svcaccts={"kept": _KEY, "revoked": _KEY, "expired": _KEY},
)
_BUCKETS = {
    "data/quota.json": "{}",
    "gone/quota.json": "{}",
    "photos/policy.json": json.dumps(_PUBLIC),
    "photos/lifecycle.xml": f"<LifecycleConfiguration>{_RULE}</LifecycleConfiguration>",
    "photos/quota.json": '{"size": 1000}',
}


def _surplus(server, *exports):
    """Imports the first exports, and compares the result with later exports."""
    for files in (_IDENTITIES, _BUCKETS):
        server.run_import(files)
    items = [i for files in exports for i in server.run_import(files, is_dry_run=True).values()]
    surplus = Surplus(Destination(server, FakeRandom(), is_dry_run=True), items)
    return {f"{each.kind} {each.name}" for each in (*surplus.identities(), *surplus.buckets())}


def test_an_unchanged_export_has_no_surplus(server):
    assert _surplus(server, _IDENTITIES, _BUCKETS) == set()


def test_everything_that_was_removed_from_the_export_is_named(server):
    keys = {"kept": _KEY, "expired": _KEY | {"expiration": "2001-01-01T00:00:00Z"}}
    second = iam_files(users={"alice": _USER}, svcaccts=keys)

    assert _surplus(server, second, {"data/quota.json": "{}", "photos/quota.json": "{}"}) == {
        "user bob",
        "group staff",
        "policy read",
        "service account revoked",
        "service account expired",
        "bucket gone",
        "bucket policy photos",
        "lifecycle photos",
        "quota photos",
    }
