"""Imports a changing source in several passes, while regions crash and lose their connections.

Afterwards, every region must serve exactly the source's versions under their IDs, with their dates,
order and tags. Stale passes and other writers must have had no effect, and no alias may be left.
"""

import json

from msgspec.structs import replace

from rucket.model.objects.imports import ADDITIONS, RemoveVersion, UpdateVersion
from rucket.ports.index import Table
from rucket.ports.transport import ConnectionLostError
from tests.simulation.product.conflicts.writers import new_client
from tests.simulator.errors import SimulationError
from tests.support.object_import import DATE_MS, changes_body, control_body, marker, version

_ENABLED = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
_ATTEMPTS_MAX = 500


class ImportBrokenError(SimulationError):
    """The destination differs from the source, or has accepted a forbidden change."""


def _expect(found, expected):
    if found != expected:
        raise ImportBrokenError(f"expected {expected}, found {found}")


class Importer:
    def __init__(self, regions, counts):
        self._clients = [new_client(region, "importer") for region in regions]
        self._witness = regions[0].region_witness
        self._tasks = regions[0].client_tasks
        self._random = regions[0].scheduler.random_stream("importer")
        self._counts = counts
        self._is_versioned = self._random.random() < 0.7
        self._source = {}
        self._order = DATE_MS << 16
        self._pass_id = "unknown"

    async def run(self):
        await self._send("PUT")
        if self._is_versioned:
            await self._send("PUT", "versioning=", _ENABLED)
        while not self._witness.has_joined:  # Joining would fence the first pass.
            await self._tasks.sleep(0.1)
        for _ in range(5):
            stale = f"x-rucket-import-changes=&pass={self._pass_id}"
            self._pass_id = (await self._control("begin"))["pass_id"]
            response = await self._send("POST", stale, changes_body(version("stale", "null")))
            _expect(response.status, 409)
            _expect((await self._send("DELETE", key="/a")).status, 409)
            await self._copy_differences()
            await self._tasks.sleep(self._random.random() * 2)
        _expect((await self._control("finish"))["phase"], "finished")
        _expect((await self._send("POST", "x-rucket-import=", control_body("begin"))).status, 409)
        await self._add_missing()

    async def _add_missing(self):
        """After the import, a version is added only if it leaves the current version in place."""
        self._pass_id, query = ADDITIONS, f"x-rucket-import-changes=&pass={ADDITIONS}"
        name = "added" if self._is_versioned else "null"
        for key in "abcd":
            exists = any(each == key for each, _ in self._source)
            is_older = self._is_versioned and self._random.random() < 0.5
            order = DATE_MS << 16 if is_older else self._order + 1000
            new = version(key, name, self._random.randbytes(200), order=order)
            is_added = is_older or not exists
            sent = await self._upload(*new) if is_added and self._random.random() < 0.3 else new
            (result,) = json.loads((await self._send("POST", query, changes_body(sent))).body)
            _expect(result.get("code"), None if is_added else "PreconditionFailed")
            if is_added:
                self._source[key, name] = new

    async def check(self, gateways):
        versions = sorted(self._source.values(), key=lambda each: (each[0].key, -each[0].order))
        expected = [(v.key, v.version_id, v.modified_ms, v.tags) for v, _ in versions]
        for region, gateway in enumerate(gateways):
            page = await self._send("GET", "x-rucket-import-versions=", region=region)
            found = [
                (each["key"], each["version_id"], each["modified_ms"], each.get("tags", {}))
                for each in json.loads(page.body)["versions"]
            ]
            _expect(found, expected)
            for put, data in versions:
                query, key = f"versionId={put.version_id}", f"/{put.key}"
                response = await self._send("GET", query, key=key, region=region)
                _expect(response.status, 405 if put.is_delete_marker else 200)
                _expect(b"" if put.is_delete_marker else response.body, data)
            aliases = gateway.index.read(
                lambda rows: rows.scan(Table.VERSION_ALIASES, b"", None, 99)
            )
            _expect(len(aliases), sum(name != "null" for _, name in self._source))

    async def _copy_differences(self):
        names = ["null", "one", "f" * 32] if self._is_versioned else ["null"]
        places = [(key, name) for key in "abc" for name in names]
        chosen = self._random.sample(places, 2 * len(names))
        changes = [await self._change_source(*place) for place in chosen]
        self._random.shuffle(changes)
        query = f"x-rucket-import-changes=&pass={self._pass_id}"
        results = json.loads((await self._send("POST", query, changes_body(*changes))).body)
        _expect([each for each in results if each["status"] == "failed"], [])
        self._counts["imported change"] += len(changes)

    async def _change_source(self, *place):
        random, old = self._random, self._source.get(place)
        self._order += 1
        if old and random.random() < 0.3:
            del self._source[place]
            return RemoveVersion(*place)
        if old and not old[0].is_delete_marker and random.random() < 0.4:
            tags = {"changed": str(self._order)}
            self._source[place] = replace(old[0], tags=tags), old[1]
            return UpdateVersion(*place, tags)
        times = {"order": self._order, "modified_ms": DATE_MS - random.choice((0, 0, 5000))}
        new = version(*place, random.randbytes(random.choice((0, 100, 9000))), **times)
        if self._is_versioned and random.random() < 0.2:
            new = marker(*place, **times)
        self._source[place] = new
        return await self._upload(*new) if new[1] and random.random() < 0.3 else new

    async def _upload(self, put, data):
        query, key, etags = f"x-rucket-import-upload=&pass={self._pass_id}", f"/{put.key}", []
        upload_id = json.loads((await self._send("POST", query, key=key)).body)["upload_id"]
        for number, piece in enumerate((data[:50], data[50:]), 1):
            query = f"partNumber={number}&uploadId={upload_id}"
            etags.append((await self._send("PUT", query, piece, key)).headers["etag"])
        return replace(put, upload_id=upload_id, piece_etags=tuple(etags))

    async def _control(self, action):
        response = await self._send("POST", "x-rucket-import=", control_body(action, self._pass_id))
        _expect(response.status, 200)
        return json.loads(response.body)

    async def _send(self, method, query="", body=b"", key="", region=0):
        for _ in range(_ATTEMPTS_MAX):
            try:
                _, response = await self._clients[region].send(
                    method, f"/moved{key}", query, {}, body
                )
                if response.status != 503:
                    return response
            except ConnectionLostError, TimeoutError:
                self._counts["import retried"] += 1
            await self._tasks.sleep(0.5)
        raise ImportBrokenError(f"{method} {key}?{query} never got a response")
