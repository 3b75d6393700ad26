"""Clients that use the features of a plan in all regions, and report each request to the model."""

from __future__ import annotations

import random
import re

from tests.simulation.product.features import claims
from tests.simulation.product.features.access import AccessClient
from tests.simulation.product.features.lock_clients import LockClient
from tests.simulation.product.features.model import SKEW_S, Request, Rules, WrongResponseError
from tests.simulation.product.features.plan import (
    ARCHIVE,
    IMPORTED,
    LOCKABLE,
    LOCKED,
    LOGS,
    MIXED,
    PLAIN,
    REPLICA,
    SHARED,
    VERSIONED,
    Feature,
)
from tests.simulation.product.features.rotation import RotatingApplication
from tests.simulation.s3_client import WRITE_ID_HEADER

SLOW_SIZE_BYTES = 300_000
"""The transfer of such an object takes several seconds."""

_KEY_COUNT = 6
_SIZES_BYTES = (100, 1500, 5000, 20_000)
"""An inline object, a blob that is replicated in a batch, and blobs that are sent in pieces."""

_ANY_SIZE = "<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>"
"""Without a size filter, transitions skip objects below 128 KiB."""

_REPLICATION = (
    "<ReplicationConfiguration><Role>any</Role><Rule><Priority>1</Priority><Filter/>"
    "<Status>Enabled</Status>"
    "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>"
    f"<Destination><Bucket>arn:aws:s3:::{REPLICA}</Bucket></Destination>"
    "</Rule></ReplicationConfiguration>"
)
_NOTIFICATION = (
    "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::hook:webhook</Queue>"
    "<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
)
_FEATURE_BUCKETS = {
    Feature.BUCKET_REPLICATION: [REPLICA],
    Feature.OBJECT_LOCK: [LOCKED, LOCKABLE],
    Feature.IMPORT: [IMPORTED],
    Feature.IAM: [SHARED],
    Feature.FULL_DISK: [LOGS],
}
"""The buckets to which clients send no ordinary requests."""


def _versioning(status):
    return f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"


def _lifecycle(rules):
    actions = {
        f"<Expiration><Days>{rules.expiration_days}</Days></Expiration>": rules.expiration_days,
        f"<NoncurrentVersionExpiration><NoncurrentDays>{rules.noncurrent_days}</NoncurrentDays>"
        "</NoncurrentVersionExpiration>": rules.noncurrent_days,
        f"<Transition><Days>{rules.transition_days}</Days>"
        "<StorageClass>GLACIER_IR</StorageClass></Transition>": rules.transition_days,
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>": (
            rules.removes_markers
        ),
    }
    body = "".join(
        f"<Rule><Filter>{_ANY_SIZE if '<Transition>' in action else ''}</Filter>"
        f"<Status>Enabled</Status>{action}</Rule>"
        for action, is_enabled in actions.items()
        if is_enabled
    )
    return f"<LifecycleConfiguration>{body}</LifecycleConfiguration>"


class Workload:
    """The requests that clients can send. Each method returns whether it was acknowledged.

    Attributes:
        writes: the ETag of each acknowledged write.
    """

    def __init__(self, deployment):
        self.writes = {}
        self._deployment = deployment
        self._model = deployment.model
        self._features = deployment.plan.features
        self._random = deployment.scheduler.random_stream("workload")
        self._note = deployment.activity.note
        self._buckets = [PLAIN]
        if Feature.VERSIONING in self._features:
            self._buckets += [VERSIONED, VERSIONED, MIXED]
        if Feature.MOVES in self._features:
            self._buckets.append(ARCHIVE)
        self.locks = LockClient(deployment, self)
        self.access = AccessClient(deployment)
        self.application = RotatingApplication(deployment)

    async def create_buckets(self, region):
        """Creates and configures the buckets. The region becomes their home region."""
        for bucket in dict.fromkeys(self._buckets):
            await self._create_bucket(region, bucket)
        for feature, buckets in _FEATURE_BUCKETS.items():
            for bucket in buckets if feature in self._features else ():
                await self._create_bucket(region, bucket)
        if Feature.IAM in self._features:
            await self.access.create_users(region)
            await self.application.create(region)
        if Feature.BUCKET_REPLICATION in self._features:
            await region.require("PUT", f"/{VERSIONED}?replication=", _REPLICATION)
        if Feature.NOTIFICATIONS in self._features:
            await region.require("PUT", f"/{PLAIN}?notification=", _NOTIFICATION)

    async def enable_global_writes(self, region):
        """Makes the unversioned bucket wait for a majority of the regions."""
        await region.require("PUT", f"/_geo/buckets/{PLAIN}", '{"consistency": "Global"}')

    async def create_versioned_bucket(self, region, bucket):
        """Creates a bucket that the random clients do not use."""
        await region.require("PUT", f"/{bucket}")
        await region.require("PUT", f"/{bucket}?versioning=", _versioning("Enabled"))

    async def _create_bucket(self, region, bucket):
        has_lock = bucket in {LOCKED, IMPORTED}
        headers = {"x-amz-bucket-object-lock-enabled": "true"} if has_lock else {}
        await region.require("PUT", f"/{bucket}", b"", headers)
        if bucket in {VERSIONED, MIXED, REPLICA, LOCKABLE}:
            await region.require("PUT", f"/{bucket}?versioning=", _versioning("Enabled"))

    # --- single requests

    async def send(self, region, request, *arguments):
        """Sends a request, and reports it and its outcome to the model."""
        self._model.sent(request)
        was_alone = claims.serves_alone(region)
        response = await region.send(*arguments)
        if response is None or (response.status == 200 and b"<Error>" in response.body):
            return False
        if response.status >= 400 and b"object was copied" in response.body:
            return False
        if response.status >= 400:
            self._model.refused(request)
            if b"QuotaExceeded" in response.body:
                self._note(Feature.QUOTAS)
            return False
        self._model.acknowledged(request)
        if request.write_id:
            text = response.headers.get("etag") or response.body.decode().partition("<ETag>")[2]
            self.writes[request] = re.search(r"[0-9a-f]{32}(-1)?", text)[0]
            if Feature.ENCRYPTION in self._features:
                self._note(Feature.ENCRYPTION)
            is_plain = request.path.startswith(f"/{PLAIN}/")
            if Feature.GLOBAL_WRITES in self._features and is_plain and not was_alone:
                claims.check_majority(self._deployment, region, request)
        if "x-amz-version-id" in response.headers:
            self._note(Feature.VERSIONING)
        return True

    def new_write(self, region, path, size_bytes):
        """Returns the request and the data of a write that has not been sent yet."""
        bodies = self._deployment.bodies
        write_id = f"write-{len(bodies)}"
        bodies[write_id] = random.Random(write_id).randbytes(size_bytes)
        if self._deployment.plan.compresses:
            bodies[write_id] = bodies[write_id].hex().encode()[:size_bytes]
        return Request(region.contents, path, write_id), bodies[write_id]

    async def put(self, region, path, size_bytes=_SIZES_BYTES[-1]):
        """Sends PutObject."""
        request, body = self.new_write(region, path, size_bytes)
        headers = {WRITE_ID_HEADER: request.write_id}
        return await self.send(region, request, "PUT", path, body, headers)

    async def delete(self, region, path, version_id=""):
        """Sends DeleteObject."""
        request = Request(region.contents, path, version_id=version_id)
        target = f"{path}?versionId={version_id}" if version_id else path
        return await self.send(region, request, "DELETE", target)

    async def rename(self, region, source, path):
        """Sends RenameObject."""
        request = Request(region.contents, path, source=source)
        headers = {"x-amz-rename-source": source}
        return await self.send(region, request, "PUT", f"{path}?renameObject=", b"", headers)

    async def move(self, region, source, path):
        """Sends the request with which the console moves an object."""
        request = Request(region.contents, path, source=source)
        headers = {"x-amz-copy-source": source}
        return await self.send(region, request, "POST", f"{path}?x-rucket-move=", b"", headers)

    async def set_rules(self, region, bucket, rules):
        """Replaces or deletes the lifecycle configuration."""
        request = Request(region.contents, f"/{bucket}", rules=rules)
        method, body = ("DELETE", "") if rules == Rules() else ("PUT", _lifecycle(rules))
        return await self.send(region, request, method, f"/{bucket}?lifecycle=", body)

    async def use_temporary_bucket(self, region, size_bytes=_SIZES_BYTES[-1]):
        """Creates a bucket with one large object, and then deletes the object and the bucket."""
        bucket = f"temporary-{self._random.getrandbits(32)}"
        await region.send("PUT", f"/{bucket}")
        await self.put(region, f"/{bucket}/large", size_bytes)
        await self._deployment.sleep(self._random.random() * 0.5)
        await self.delete(region, f"/{bucket}/large")
        response = await region.send("DELETE", f"/{bucket}")
        if response and response.status == 204:
            self._note(Feature.BUCKET_DELETION)

    # --- random requests

    def clients(self, duration_s, region=None):
        """Returns the coroutines of the clients, which use one region or all regions."""
        actions = [self._put_any] * 5 + [self._delete_any, self._read_any] * 2
        for feature, more in {
            Feature.VERSIONING: [self._delete_version, self._delete_version, self._set_versioning],
            Feature.RENAME: [self._rename_any] * 3,
            Feature.MOVES: [self._move_any] * 2,
            Feature.MULTIPART: [self._upload_in_parts],
            Feature.QUOTAS: [self._set_quota],
            Feature.BUCKET_DELETION: [self.use_temporary_bucket],
        }.items():
            actions += more if feature in self._features else []
        clients = [actions, actions]
        if self._features & {Feature.EXPIRATION, Feature.TRANSITION}:
            clients.append([self._change_rules])
        if Feature.OBJECT_LOCK in self._features:
            clients += [[self.locks.act]] * 2
        if Feature.IAM in self._features:
            clients += [[self.access.act], [self.application.act]]
        return [self._repeat(each, duration_s, region) for each in clients]

    async def _repeat(self, actions, duration_s, only_region):
        deployment = self._deployment
        end_s = deployment.now_s() + duration_s
        while deployment.now_s() < end_s:
            candidates = [only_region] if only_region else deployment.regions.values()
            if regions := [each for each in candidates if each.accepts_clients]:
                region = self._random.choice(regions)
                region.client_count += 1
                await self._random.choice(actions)(region)
                region.client_count -= 1
            await deployment.sleep(self._random.expovariate(1 / deployment.plan.pause_s))

    def _any_path(self):
        return f"/{self._random.choice(self._buckets)}/key-{self._random.randrange(_KEY_COUNT)}"

    def _any_version(self, region, buckets):
        versions = sorted(each for each in region.contents.versions if each.bucket in buckets)
        return self._random.choice(versions) if versions else None

    async def _put_any(self, region):
        is_slow = self._random.random() < self._deployment.plan.slow_share
        size_bytes = SLOW_SIZE_BYTES if is_slow else self._random.choice(_SIZES_BYTES)
        await self.put(region, self._any_path(), size_bytes)

    async def _delete_any(self, region):
        if version := self._any_version(region, self._buckets):
            await self.delete(region, version.path)

    async def _delete_version(self, region):
        version = self._any_version(region, (VERSIONED, MIXED))
        if version and not version.is_null:
            await self.delete(region, version.path, version.version_id)

    async def _rename_any(self, region):
        """Uses a new key, which may sort before or after the cursor of any scan."""
        if version := self._any_version(region, (PLAIN,)):
            path = f"/{PLAIN}/{self._random.choice('aaz')}-{self._random.getrandbits(32)}"
            if await self.rename(region, version.path, path):
                self._note(Feature.RENAME)

    async def _move_any(self, region):
        if version := self._any_version(region, (PLAIN,)):
            path = f"/{ARCHIVE}/moved-{self._random.getrandbits(32)}"
            if await self.move(region, version.path, path):
                self._note(Feature.MOVES)

    async def _read_any(self, region):
        version = self._any_version(region, self._buckets)
        if version and version.write_id:
            await claims.read(self._deployment, region, version)

    async def _upload_in_parts(self, region):
        path = self._any_path()
        request, body = self.new_write(region, path, self._random.choice(_SIZES_BYTES))
        headers = {WRITE_ID_HEADER: request.write_id}
        created = await region.send("POST", f"{path}?uploads=", b"", headers)
        if not created or created.status != 200:
            return
        target = f"{path}?uploadId={re.search('<UploadId>(.*?)<', created.body.decode())[1]}"
        part = await region.send("PUT", f"{target}&partNumber=1", body)
        if part and part.status == 404:
            raise WrongResponseError(f"the upload of {request.write_id} has disappeared")
        if not part or part.status != 200:
            return
        with self._deployment.activity.during(Feature.MULTIPART):
            await self._deployment.sleep(self._random.random())
        parts = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
        await self.send(region, request, "POST", target, document)

    async def _set_versioning(self, region):
        status = self._random.choice(("Enabled", "Suspended", "Suspended"))
        await region.send("PUT", f"/{MIXED}?versioning=", _versioning(status))

    async def _set_quota(self, region):
        path = f"/_admin/v1/buckets/{self._random.choice(self._buckets)}/quota"
        await region.send("PUT", path, f'{{"max_bytes": {self._random.randint(1, 60_000)}}}')

    async def _change_rules(self, region):
        choose, expires = self._random.choice, Feature.EXPIRATION in self._features
        rules = Rules(
            expiration_days=expires and choose((0, 0, 2, 4)),
            noncurrent_days=expires and choose((0, 0, 0, 1, 3)),
            transition_days=Feature.TRANSITION in self._features and choose((0, 1, 1)),
            removes_markers=expires and choose((False, True)),
        )
        buckets = self._buckets + [LOCKED] * (Feature.OBJECT_LOCK in self._features)
        await self.set_rules(region, choose(buckets), rules)
        await self._deployment.sleep(2 * SKEW_S)
