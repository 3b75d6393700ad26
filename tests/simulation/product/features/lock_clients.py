"""Clients that set, release and attack Object Locks, and an import that mirrors a source."""

from __future__ import annotations

import json
from datetime import UTC, datetime

from rucket.model.objects.imports import RemoveVersion, UpdateVersion
from rucket.model.records import Retention
from tests.simulation.product.features.lock_model import (
    COMPLIANCE,
    GOVERNANCE,
    LEGAL_HOLD,
    Lock,
    LockWeakenedError,
)
from tests.simulation.product.features.model import Request
from tests.simulation.product.features.plan import IMPORTED, LOCK_BUCKETS, LOCKABLE, LOCKED, Feature
from tests.simulation.s3_client import WRITE_ID_HEADER
from tests.simulator.process import WALL_CLOCK_START_MS
from tests.support import object_import

LONG_S = 1000.0
"""A retention period that outlasts the run."""

_BYPASS = {"x-amz-bypass-governance-retention": "true"}
_ENABLED = (
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    "</ObjectLockConfiguration>"
)


def _wall_ms(time_s):
    return WALL_CLOCK_START_MS + round(time_s * 1000)


class LockClient:
    """Sends Object Lock requests. Each method returns whether the request was acknowledged."""

    def __init__(self, deployment, workload):
        self._deployment = deployment
        self._workload = workload
        self._random = deployment.scheduler.random_stream("locks")

    def retention(self, mode, period_s):
        """Returns a retention that starts now."""
        return Lock(mode, round(self._deployment.now_s() + period_s, 3))

    async def enable(self, region):
        """Enables Object Lock for the bucket that was created without it."""
        response = await region.send("PUT", f"/{LOCKABLE}?object-lock=", _ENABLED)
        return bool(response) and response.status == 200

    async def retain(self, region, version, mode, period_s, *, bypasses=False):
        """Sends PutObjectRetention."""
        lock = self.retention(mode, period_s)
        date = datetime.fromtimestamp(_wall_ms(lock.until_s) / 1000, UTC)
        text = date.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        body = (
            f"<Retention><Mode>{mode}</Mode><RetainUntilDate>{text}</RetainUntilDate></Retention>"
        )
        fields = {"lock": lock, "bypasses": bypasses, "deletes": False}
        return await self._send(region, version, "PUT", "retention=&", body, fields)

    async def hold(self, region, version, *, is_on=True):
        """Sends PutObjectLegalHold."""
        body = f"<LegalHold><Status>{'ON' if is_on else 'OFF'}</Status></LegalHold>"
        lock = Lock(LEGAL_HOLD) if is_on else None
        fields = {"lock": lock, "releases_hold": not is_on, "deletes": False}
        return await self._send(region, version, "PUT", "legal-hold=&", body, fields)

    async def delete(self, region, version, *, bypasses=False):
        """Sends DeleteObject for a version."""
        return await self._send(region, version, "DELETE", "", b"", {"bypasses": bypasses})

    async def _send(self, region, version, method, query, body, fields):
        request = Request(region.contents, version.path, version_id=version.version_id, **fields)
        target = f"{version.path}?{query}versionId={version.version_id}"
        self._deployment.log(f"{region.name}: {fields} for {version}")
        headers = _BYPASS if request.bypasses else {}
        is_acknowledged = await self._workload.send(region, request, method, target, body, headers)
        if is_acknowledged:
            self._deployment.activity.note(Feature.OBJECT_LOCK)
        return is_acknowledged

    async def act(self, region):
        """Sends a random request. Few versions exist, so that requests often concern the same."""
        source, versions = self._random, _lockable_versions(region)
        if len(versions) < 2 or source.random() < 0.08:
            path = f"/{source.choice((LOCKED, LOCKABLE))}/key-{source.randrange(2)}"
            await self._workload.put(region, path, source.choice((100, 5000)))
            return
        version, chance, bypasses = source.choice(versions), source.random(), source.random() < 0.15
        if chance < 0.25:
            await self.delete(region, version, bypasses=bypasses)
        elif version.bucket == LOCKABLE and chance < 0.5:
            await self.enable(region)
        elif chance < 0.8:
            mode = source.choice((GOVERNANCE, COMPLIANCE))
            period_s = source.choice((1.0, LONG_S if mode == GOVERNANCE else 0.6, LONG_S))
            await self.retain(region, version, mode, period_s, bypasses=bypasses)
        else:
            await self.hold(region, version, is_on=chance < 0.92)

    async def import_twice(self, region):
        """Imports versions, lets clients lock them, and then imports a source that has changed."""
        await self.run_import(region, self._workload_changes(region, 3))
        await self._deployment.sleep(self._random.random())
        for version in _lockable_versions(region):
            if version.bucket == IMPORTED and self._random.random() < 0.6:
                is_hold = self._random.random() < 0.5
                retain = self.hold if is_hold else self._retain_for_long
                await retain(region, version)
        changes = self._workload_changes(region, 1)
        for version in (each for each in _lockable_versions(region) if each.bucket == IMPORTED):
            if self._random.random() < 0.5:
                request = Request(region.contents, version.path, version_id=version.version_id)
                changes.append((request, RemoveVersion(version.key, version.version_id)))
            else:
                changes.append((None, UpdateVersion(version.key, version.version_id)))
        await self.run_import(region, changes)

    async def _retain_for_long(self, region, version):
        return await self.retain(region, version, GOVERNANCE, LONG_S)

    def _workload_changes(self, region, count):
        """Returns new versions of the source. They are much older than any purge horizon."""
        changes = []
        for _ in range(count):
            key, size_bytes = f"key-{self._random.randrange(3)}", self._random.choice((100, 5000))
            request, body = self._workload.new_write(region, f"/{IMPORTED}/{key}", size_bytes)
            until_ms = _wall_ms(self._deployment.now_s() + LONG_S)
            change = object_import.version(
                key,
                f"source-{request.write_id}",
                body,
                modified_ms=object_import.DATE_MS + len(self._deployment.bodies),
                headers={WRITE_ID_HEADER: request.write_id},
                retention=self._random.choice((None, None, Retention(GOVERNANCE, until_ms))),
            )
            changes.append((request, change))
        return changes

    async def run_import(self, region, changes):
        """Runs one pass and abandons the import, so that clients can use the bucket."""
        model, target = self._deployment.model, f"/{IMPORTED}?x-rucket-import"
        begun = await region.require("POST", f"{target}=", object_import.control_body("begin"))
        pass_id = json.loads(begun.body)["pass_id"]
        requests = [request for request, _ in changes if request]
        for request in requests:
            model.sent(request)
        body = object_import.changes_body(*(change for _, change in changes))
        response = await region.require("POST", f"{target}-changes=&pass={pass_id}", body)
        for (request, _), result in zip(changes, json.loads(response.body), strict=True):
            if request and result["status"] != "failed":
                model.acknowledged(request)

        async def abandon():
            response = await region.send(
                "POST", f"{target}=", object_import.control_body("abandon")
            )
            return response is not None

        await self._deployment.until(abandon, f"the end of the import in {region.name}")


def _lockable_versions(region):
    return sorted(
        it for it in region.contents.versions if it.bucket in LOCK_BUCKETS and it.write_id
    )


async def check_locks(deployment, region):
    """Checks that HeadObject reports every binding lock."""
    for version in sorted(deployment.model.origins):
        if deployment.model.locks.binding_locks(version):
            await _check_locks_of(deployment, region, version)


async def _check_locks_of(deployment, region, version):
    async def head():
        return await region.send("HEAD", f"{version.path}?versionId={version.version_id}")

    headers = (await deployment.until(head, f"the locks of {version} in {region.name}")).headers
    mode = headers.get("x-amz-object-lock-mode")
    date = headers.get("x-amz-object-lock-retain-until-date")
    until_ms = round(datetime.fromisoformat(date).timestamp() * 1000) if date else 0
    for lock in deployment.model.locks.binding_locks(version):
        deployment.counts["locked"] += 1
        if lock.mode == LEGAL_HOLD:
            is_kept = headers.get("x-amz-object-lock-legal-hold") == "ON"
        else:
            is_kept = mode in {lock.mode, COMPLIANCE} and until_ms >= _wall_ms(lock.until_s)
        if not is_kept:
            raise LockWeakenedError(
                f"{region.name} lacks {lock} on {version}: it has {mode} {date}"
            )
