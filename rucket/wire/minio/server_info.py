"""Serves ``mc admin info``, and the bucket usage that ``mc stat`` shows.

To see each part of a response, the requester needs the permission that Rucket's own APIs require
for the same information.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import AccessDenied
from rucket.model.records import BucketStatistics
from rucket.ports.cluster import UNREACHABLE
from rucket.ports.devices import DeviceView
from rucket.ports.index import Table
from rucket.service.admin import cluster_administration, device_administration
from rucket.service.authorization.decision import decide
from rucket.state.rows import BUCKET, find_statistics
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.minio.call import Route
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import BucketInfo
    from rucket.ports.machine import MachineDisk
    from rucket.wire.minio.call import AdminCall

_BUCKETS_PER_SLICE: Final = 250
_MS_PER_S: Final = 1000
_WORKING_STATES: Final = frozenset({"ok", "draining"})


async def _statistics(call: AdminCall) -> dict[str, BucketStatistics]:
    """Returns the statistics of the buckets visible to the requester.

    With ``admin:ListBuckets``, all buckets are visible. Otherwise, a bucket must belong to the
    requester's account, and the requester must be allowed to list it.
    """
    can_list_all = call.is_admin_allowed("admin:ListBuckets")

    def is_permitted(action: str, bucket: BucketInfo) -> bool:
        if can_list_all or bucket.owner_id != call.requester.canonical_id:
            return can_list_all
        return decide(access_of(call.request, action), bucket).is_allowed

    found: dict[str, BucketStatistics] = {}
    start = b""
    while True:
        with call.context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.BUCKETS, start, None, _BUCKETS_PER_SLICE)
            for bucket in BUCKET.decode_all([value for _, value in rows]):
                if is_permitted("s3:ListBucket", bucket):
                    counts = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
                    if not is_permitted("s3:ListBucketVersions", bucket):
                        counts = BucketStatistics(counts.object_count, counts.size_bytes)
                    found[bucket.name] = counts
        if len(rows) < _BUCKETS_PER_SLICE:
            return found
        start = rows[-1][0] + b"\0"
        await call.context.tasks.sleep(0)


def _usage(buckets: Iterable[BucketStatistics]) -> dict[str, int]:
    usage = dict.fromkeys(("size", "objectsCount", "versionsCount", "deleteMarkersCount"), 0)
    for each in buckets:
        usage["size"] += each.size_bytes + each.noncurrent_size_bytes
        usage["objectsCount"] += each.object_count
        usage["versionsCount"] += (
            each.object_count + each.noncurrent_count if each.versioning else 0
        )
        usage["deleteMarkersCount"] += each.delete_marker_count
    return usage


async def _data_usage(call: AdminCall) -> object:
    buckets = await _statistics(call)
    if not buckets:
        try:
            call.authorize_admin("admin:ListBuckets")
        except AccessDenied:
            raise AccessDenied(
                "You do not have permission to list any of the buckets in your account."
            ) from None
    total = _usage(buckets.values())
    return {
        "lastUpdate": format_iso8601(call.context.clock.wall_ms()),
        "objectsTotalSize": total.pop("size"),
        **total,
        "bucketsCount": len(buckets),
        "bucketsUsageInfo": {name: _usage([each]) for name, each in buckets.items()},
    }


def _drive(index: int, device: DeviceView) -> dict[str, object]:
    return {
        "endpoint": device.path,
        "path": device.path,
        "state": "ok" if device.state in _WORKING_STATES else "offline",
        "totalspace": device.used_bytes + device.free_bytes,
        "usedspace": device.used_bytes,
        "availspace": device.free_bytes,
        "local": True,
        "pool_index": 0,
        "set_index": 0,
        "disk_index": index,
    }


def _device_of(number: int, disk: MachineDisk) -> DeviceView:
    state = "ok" if disk.state.is_working else "lost"
    return DeviceView(number, disk.path, state, disk.free_bytes, disk.used_bytes)


async def _info(call: AdminCall) -> object:
    """Describes the nodes. The uptime, version and drives are known only for this node.

    One machine with parity appears as a single server with all of its disks.
    """
    call.authorize_admin("admin:GetServerInfo")
    gateway, settings = call.context, call.context.settings
    machine = None if gateway.machine is None else gateway.machine.view()
    devices = []
    if gateway.devices is not None and call.is_admin_allowed("admin:ListDevices"):
        devices = (
            await device_administration.list_devices(gateway)
            if machine is None
            else [_device_of(*each) for each in enumerate(machine.members)]
        )
    drives = [_drive(*each) for each in enumerate(d for d in devices if d.state != "drained")]
    local_name, network = call.request.host, {call.request.host: "online"}
    if gateway.cluster is not None and machine is None and call.is_admin_allowed("admin:ListNodes"):
        local_name = (await gateway.cluster.view()).node
        network = {
            node.name: "offline" if node.role == UNREACHABLE else "online"
            for node in await cluster_administration.list_nodes(gateway)
        }
    local_details = {
        "uptime": max(0, gateway.clock.wall_ms() - settings.started_at_ms) // _MS_PER_S,
        "version": settings.version,
        "drives": drives,
    }
    servers = [
        {"state": state, "endpoint": name, "network": network, "poolNumber": 1, "poolNumbers": [1]}
        | (local_details if name == local_name else {})
        for name, state in network.items()
    ]
    buckets = await _statistics(call)
    usage = _usage(buckets.values())
    online_count = sum(drive["state"] == "ok" for drive in drives)
    profile = gateway.fragments if machine is not None and drives else None
    # For the type Erasure, mc presents the drives as a pool, and a missing parity as EC:0.
    is_one_set = bool(drives) and (gateway.cluster is None or machine is not None)
    parity = {} if profile is None else {"standardSCParity": profile.parity_count}
    return {
        "mode": "online",
        "region": settings.region,
        "sqsARN": [target.arn for target in settings.notification_targets],
        "buckets": {"count": len(buckets)},
        "objects": {"count": usage["objectsCount"]},
        "versions": {"count": usage["versionsCount"]},
        "deletemarkers": {"count": usage["deleteMarkersCount"]},
        "usage": {"size": usage["size"]},
        "backend": {
            "backendType": "Erasure" if is_one_set else "Unknown",
            "onlineDisks": online_count,
            "offlineDisks": len(drives) - online_count,
            "totalSets": [1],
            "totalDrivesPerSet": [len(drives)],
            **parity,
        },
        "servers": servers,
    }


ROUTES: Final = {
    "GET info": Route(_info),
    "GET datausageinfo": Route(_data_usage, is_for_any_account=True),
}
