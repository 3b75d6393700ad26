"""An import has exclusive access to its bucket, and changes only its own versions."""

import json
from dataclasses import replace

import pytest

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.objects.imports import RemoveVersion, UpdateVersion
from rucket.model.records import Retention
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.service.imports import listing
from rucket.state import commands
from rucket.state.delivery.events import event_of
from tests.support.object_import import DATE_MS, marker, version
from tests.unit.fakes import ALICE, NOW_MS
from tests.unit.in_process_client import Client
from tests.unit.jobs.regions.region_pair import Gauges
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import Interrupted
from tests.unit.wire.s3.extensions.imports.destination import Destination

REFUSED = "InvalidBucketState"


def _racing(bucket, action, kind):
    """Returns a client whose first command of a kind is overtaken by `action`."""
    commits = Interrupted(bucket.context.commits, action, kind)
    slow = Destination(replace(bucket.context, commits=commits))
    slow.pass_id = bucket.pass_id
    return slow


@pytest.mark.parametrize(
    ("method", "target", "headers"),
    [
        ("PUT", "/a", {"content-length": "0"}),
        ("DELETE", "/a", {}),
        ("DELETE", "/a?tagging", {}),
        ("POST", "/a?uploads", {}),
        ("PUT", "/b", {"x-amz-copy-source": "data/a"}),
        ("PUT", "/b?renameObject", {"x-amz-rename-source": "data/a"}),
    ],
)
async def test_a_write_in_flight_is_rejected_once_the_import_begins(begin, method, target, headers):
    bucket = await begin("")
    await bucket.apply(version("a", "null"))
    await bucket.control("abandon")
    writer = _racing(bucket, lambda: bucket.control("begin"), object)

    assert (await writer.send(method, target, headers=headers)).error_code == REFUSED
    await bucket.control("finish")
    await writer.ok(method, target, headers=headers)


@pytest.mark.parametrize("action", ["begin", "finish", "abandon"])
@pytest.mark.parametrize("change", [version("a", "2"), RemoveVersion("a", "1")])
async def test_a_change_in_flight_is_fenced(begin, action, change):
    bucket = await begin()
    await bucket.apply(version("a", "1"))
    await bucket.upload(version("b", "1")[0], [b"data"])

    assert await _racing(bucket, lambda: bucket.control(action), object).apply(change) == REFUSED
    assert await bucket.ids() == ["1"]
    assert bucket.count(Table.UPLOADS) == 0


async def test_a_retry_that_races_with_its_first_attempt_stores_one_version(begin):
    bucket, change = await begin(), version("a", "1", bytes(20_000))
    retry = _racing(bucket, lambda: bucket.apply(change), commands.MergeVersion)

    assert await retry.apply(change) == ["unchanged"]
    assert (await bucket.ids(), len(bucket.context.blobs.blobs)) == (["1"], 1)


async def test_only_the_last_pass_finishes_and_no_pass_follows(begin):
    bucket = await begin()

    assert "not from other" in await bucket.control("begin", source="other")
    assert "Another pass" in await bucket.control("finish", pass_id="stale")
    assert [await bucket.control("finish") for _ in range(2)] == ["finished"] * 2
    for action in ("begin", "abandon"):
        assert "is finished" in await bucket.control(action)


async def test_versions_of_writers_and_other_sources_are_never_changed(begin):
    bucket = await begin("Suspended")
    await bucket.apply(version("a", "1"))
    await bucket.control("abandon")
    await bucket.ok("PUT", "/a", b"mine")
    await bucket.control("begin", source="other")

    for name in ("1", "null"):
        changes = version("a", name, b"x"), RemoveVersion("a", name), UpdateVersion("a", name)
        assert await bucket.apply(*changes) == [REFUSED] * 3
    assert await bucket.ids() == ["null", "1"]


async def test_locks_follow_the_source_unless_they_are_in_compliance_mode(begin):
    bucket, modes = await begin(is_locked=True), ("GOVERNANCE", "COMPLIANCE")
    locks = {mode: Retention(mode, NOW_MS + 10**6) for mode in modes}
    await bucket.apply(*(version("a", m, retention=locks[m], legal_hold=True) for m in modes))

    for change in (UpdateVersion, lambda *name: version(*name, b"other"), RemoveVersion):
        assert await bucket.apply(*(change("a", m) for m in modes)) == ["changed", "AccessDenied"]
    await bucket.control("finish")
    assert b"ON" in (await bucket.ok("GET", "/a?legal-hold&versionId=COMPLIANCE")).body
    assert (await bucket.send("DELETE", "/a?versionId=COMPLIANCE")).status == 403


async def test_the_owner_of_a_bucket_cannot_import_without_the_admin_action(begin):
    alice = Client((await begin()).application, ALICE)
    await alice.request("PUT", "/own")
    for request in (
        "GET ?{}",
        "POST ?{}",
        "GET ?{}-versions",
        "POST ?{}-changes",
        "POST /a?{}-upload",
    ):
        method, target = request.format("x-rucket-import").split()
        assert (await alice.request(method, f"/own{target}")).error_code == "AccessDenied"


async def test_imported_versions_count_for_the_quota(begin):
    bucket = await begin()
    response = await Client(bucket.application).request(
        "PUT", "/_admin/v1/buckets/data/quota", b'{"max_bytes": 8}'
    )
    assert response.status == 200, response.body
    assert await bucket.apply(await bucket.upload(version("a", "1")[0], [b"data"])) == ["changed"]
    assert await bucket.apply(version("a", "2")) == ["changed"]

    changes = version("a", "2", b"same"), marker("a", "3"), version("a", "4")
    assert await bucket.apply(*changes) == ["changed", "changed", "QuotaExceeded"]


async def test_lifecycle_rules_and_events_wait_and_an_expiration_leaves_no_alias(begin):
    bucket = await begin()
    days = "<{0}><NoncurrentDays>9</NoncurrentDays></{0}>".format("NoncurrentVersionExpiration")
    rule = f"<Rule><Status>Enabled</Status><Filter/>{days}</Rule>"
    await bucket.ok("PUT", "?lifecycle", f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>")
    await bucket.apply(*(version("a", str(n), modified_ms=DATE_MS + n) for n in range(3)))
    await bucket.apply(RemoveVersion("a", "0"), UpdateVersion("a", "1", {"a": "b"}))
    lifecycle = LifecyclePass(bucket.context, Gauges())

    assert await lifecycle.run() == 0
    await bucket.control("finish")
    assert await lifecycle.run() == 1
    assert (await bucket.ids(), bucket.count()) == (["2"], 1)
    log = map(commands.encode_command, bucket.context.commits.commands)
    events = [event_of(LogEntry(1, 1, each)) for each in log]
    assert [each.version_id for each in events if each and each.key] == ["1"]


async def test_a_listing_continues_after_its_last_version_is_removed(begin, monkeypatch):
    monkeypatch.setattr(listing, "VERSIONS_PER_PAGE", 2)
    bucket, target = await begin(), "?x-rucket-import-versions&after="
    await bucket.apply(*(version("a", str(n), order=n) for n in (1, 2, 3)))
    token = json.loads((await bucket.ok("GET", "?x-rucket-import-versions")).body)["next"]
    await bucket.apply(RemoveVersion("a", "2"))

    page = json.loads((await bucket.ok("GET", target + token)).body)
    assert ([each["version_id"] for each in page["versions"]], page["next"]) == (["1"], "")
    assert (await bucket.send("GET", target + "AAAA")).error_code == "InvalidArgument"


async def test_regions_and_restores_keep_the_ids_and_exclude_writers(sites):
    home, other, restored = await sites.add("us-east-1"), await sites.add("eu"), await sites.add()
    bucket = await Destination(home.gateway).create()
    await bucket.apply(version("a", "1", order=1), marker("a", "2"), version("b", "null"))
    await settle(home, other)
    await bucket.apply(version("a", "1", b"new", order=2), RemoveVersion("b", "null"))
    await bucket.apply(version("b", "null", b"same date"))
    await settle(home, other)
    await restored.restore(home)

    for site in (other, restored):
        copy = Destination(site.gateway)
        assert (await copy.ids(), copy.count(), site.problems()) == (await bucket.ids(), 2, [])
        assert (await copy.ok("GET", "/a?versionId=1")).body == b"new"
        assert (await copy.ok("GET", "/b")).body == b"same date"
        assert (await copy.send("DELETE", "/b")).error_code == REFUSED
    assert await copy.control("begin") == "running"


async def test_joining_other_regions_ends_a_pass_and_the_next_pass_continues(sites):
    site = await sites.add()
    bucket = await Destination(site.gateway).create()
    await bucket.apply(version("a", "1"))
    await site.commit(commands.JoinRegions, "eu")

    assert "joined other regions" in await bucket.control("finish")
    assert await bucket.control("begin") == "running"
    assert await bucket.control("finish") == "finished"
    assert await bucket.ids() == ["1"]
