"""A bucket with a single key in a `Site`, for tests of races between regions."""

from dataclasses import replace

from msgspec import structs

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.records import Content, ObjectMetadata, VersionName
from rucket.service.commits import committed
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.s3.version_listing import VersionQuery, list_versions
from rucket.state import commands
from rucket.state.changes import VersionChange
from rucket.state.rows import find_bucket, find_object
from rucket.state.rules.overtaking_deletions import overtaking_deletion
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import conflicts_of

METADATA = ObjectMetadata(b"", 0, 1, "9dd4e461268c8034f5c8564e155c67a6", "owner")


class Interrupted:
    """A `Commits` port that awaits `action` just before the first command of type `kind`."""

    def __init__(self, commits, action, kind=object):
        self._commits, self._action, self._kind = commits, action, kind

    async def commit(self, command):
        if self._action is not None and isinstance(command, self._kind):
            action, self._action = self._action, None
            await action()
        return await self._commits.commit(command)


class SiteBucket:
    """Reads and changes ``bucket/key`` in one site."""

    def __init__(self, site):
        self.site = site

    @property
    def info(self):
        return find_bucket(self.site.index, "bucket")

    async def create(self, versioning="", owner="owner"):
        fields = "bucket", owner, "", "us-east-1", versioning
        committed(await self.site.commit(commands.CreateBucket, *fields))
        return self

    async def _commit(self, kind, *fields, **named):
        outcome = committed(await self.site.commit(kind, self.info.bucket_id, *fields, **named))
        return VersionName(outcome.hlc, outcome.version_id)

    async def _write(self, kind, **named):
        versioning = self.info.versioning
        return await self._commit(kind, "key", bucket_name="bucket", versioning=versioning, **named)

    async def remove(self):
        await self._commit(commands.DeleteBucket, "bucket")

    async def configure(self, name, document):
        await self._commit(commands.PutBucketConfiguration, "bucket", name, document)

    async def set_versioning(self, versioning):
        await self._commit(commands.PutBucketVersioning, "bucket", versioning)

    async def put(self, **fields):
        metadata = structs.replace(METADATA, **fields)
        return await self._write(commands.PutObject, metadata=metadata, content=Content(b"x"))

    async def delete(self, version=None, **named):
        return await self._write(commands.DeleteObject, version=version, **named)

    async def enable_lock(self):
        await self.set_versioning("Enabled")
        await self.configure(OBJECT_LOCK, b"{}")

    async def change(self, version, *, bypasses_governance=False, **changes):
        fields = "key", version, commands.ObjectChanges(**changes), bypasses_governance, "bucket"
        await self._commit(commands.ChangeObject, *fields)

    def find(self, version):
        found = self.info and find_version(self.site.index, self.info.bucket_id, "key", version)
        return found and found[0]

    async def tag(self):
        changes = commands.ObjectChanges(tags={"keep": "yes"})
        await self._commit(commands.ChangeObject, "key", None, changes, bucket_name="bucket")

    def current(self):
        found = find_object(self.site.index, self.info.bucket_id, "key")
        return None if found is None else name_of(found)

    def hidden(self):
        """Returns the losers of conflicts. No site reports progress, so kept data would stay."""
        conflicts = [each for _, each in conflicts_of(self.site.index, b"", 100) if each.is_hidden]
        return [name_of(it.metadata) for it in conflicts if not overtaking_deletion(it.metadata)]

    async def versions(self):
        page = await list_versions(self.site.gateway, VersionQuery(self.info.bucket_id))
        return [
            structs.replace(each.metadata, placement_group=0, arrived_hlc=0)
            for each in page.entries
        ]

    def message(self, version):
        return self.site.batch_of([VersionChange(self.info.bucket_id, "bucket", "key", version)])

    async def receive(self, batch, before_commit=None):
        context = self.site.gateway
        commits = Interrupted(context.commits, before_commit, commands.MergeVersion)
        response = await IncomingChanges(replace(context, commits=commits)).apply(batch)
        return response.results[0]
