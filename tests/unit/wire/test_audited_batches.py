"""The audit log names the keys of batches and streams."""

import asyncio
import io
import json
import tarfile
from collections import deque
from dataclasses import replace

from rucket.model.objects.imports import RemoveVersion
from rucket.service.audit.request_queue import RequestQueue
from rucket.wire.app import make_app
from rucket.wire.s3 import request_audit
from tests.support.object_import import version
from tests.support.polling import wait_until_async
from tests.unit.in_process_client import Transfer
from tests.unit.jobs.delivery import notification_world
from tests.unit.wire.audited_world import Sink, World
from tests.unit.wire.s3.extensions.imports.destination import Destination

_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


async def _last_changes(world):
    changed = (await world.requests())[-1]["result"]["changed"]
    return sorted((each["action"], each["key"], each["error"]) for each in changed)


async def test_an_import_names_what_it_stored_removed_and_refused():
    world = World()
    destination = Destination(world.gateway)
    destination.application = world.application
    await destination.create()
    await destination.apply(version("gone", "v1"), version("same", "v1"))

    changes = version("new", "v1"), version("same", "v1"), version("bad", "not an ID")
    await destination.apply(*changes, RemoveVersion("gone", "v1"))

    assert await _last_changes(world) == [
        ("put", "bad", "InvalidArgument"),
        ("put", "new", ""),
        ("remove", "gone", ""),
    ]


async def test_a_restore_names_every_key_that_it_changed():
    world = World()
    send = world.root.request
    await send("PUT", "/data")
    await send("PUT", "/data?versioning", _VERSIONING)
    for key in ("reverted", "undeleted", "same"):
        await send("PUT", f"/data/{key}", b"1")
    time = json.loads((await send("POST", "/data?x-rucket-empty&prefix=none")).body)["undo_time"]
    for method, key in (("PUT", "reverted"), ("DELETE", "undeleted"), ("PUT", "deleted")):
        await send(method, f"/data/{key}")
    target = f"/data?x-rucket-restore&time={time}"

    await send(
        "POST", f"{target}&token={json.loads((await send('GET', target)).body)['restore_token']}"
    )

    expected = [(key, key, "") for key in ("deleted", "reverted", "undeleted")]
    assert await _last_changes(world) == expected


async def test_the_keys_of_a_large_archive_continue_in_further_records(monkeypatch):
    monkeypatch.setattr(request_audit, "KEYS_PER_RECORD_MAX", 2)
    world, data = World(), io.BytesIO()
    await world.root.request("PUT", "/data")
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name in "abcde":
            archive.addfile(tarfile.TarInfo(name))

    extract = {"x-amz-meta-snowball-auto-extract": "true"}
    await world.root.request("PUT", "/data/batch.tar", data.getvalue(), extract)

    _, *records = await world.requests()
    assert sorted(key for each in records for key in each["result"]["extracted"]) == list("abcde")
    assert [len({each[name] for each in records}) for name in ("id", "request_id")] == [3, 1]


async def test_a_stream_is_audited_when_it_opens_and_with_its_keys_when_it_ends():
    world, sink, stream = notification_world.World(), Sink(), Transfer(deque())
    world.node.gateway = world.gateway
    await world.configure()
    queue = RequestQueue(sink, sink, world.node.tasks, 1 << 20)
    audit = request_audit.RequestAudit(world.gateway, [queue], "all")
    client = replace(world.alice, application=make_app(world.gateway, audit=audit))
    target = "/photos?events=s3:ObjectCreated:*"
    task = asyncio.create_task(client.exchange("GET", target, stream, b"", {}))
    try:
        await wait_until_async(lambda: stream.sent, "a response")
        await queue.flush()
        assert [each["result"]["is_open"] for each in sink.records] == [True]
        await world.put("first", "last")
        await wait_until_async(lambda: b'"last"' in stream.answer().body, "the events")
    finally:
        task.cancel()
        await asyncio.wait([task])
    await queue.flush()

    opened, ended = sink.records
    assert (opened["actor"]["name"], opened["request_id"]) == ("alice", ended["request_id"])
    assert opened["id"] != ended["id"]
    assert ended["result"]["streamed"] == ["photos/first", "photos/last"]
