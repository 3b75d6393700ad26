"""Short, fixed sequences of requests, each of which puts one part of a guarantee to the test.

A trial has its own bucket and two sites. It only sends requests, and the checker judges them. The
random stories of the simulator would need Rucket's admin API, and could miss a guarantee by chance.
"""

from __future__ import annotations

import enum
from abc import ABC, abstractmethod
from http import HTTPStatus
from typing import TYPE_CHECKING, ClassVar, Final, override

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    ANONYMOUS,
    ENABLED,
    HOLD,
    ON,
    POLICY,
    PRIVATE,
    PUBLIC,
    TAGS,
    VERSIONING,
    Call,
    Kind,
    Requirement,
)
from rucket_platform.histories.regions.workload import bucket_settings
from rucket_platform.histories.regions.workload.bucket import Bucket
from rucket_platform.histories.regions.workload.documents import iam, policy, reading, s3
from rucket_platform.histories.regions.workload.identity_requests import EXISTENCE, Identity
from rucket_platform.verify.guarantees.transcript import Transcript

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket_platform.verify.guarantees.sites import RealSites

_KEY: Final = f"{PRIVATE}report"
_GAP_S: Final = 0.005
"""Timestamps cannot order two requests within the same millisecond."""

_POLL_S: Final = 0.02
_POLL_S_MAX: Final = 0.3


class Permit(enum.StrEnum):
    """What a trial creates besides private buckets. Another store gets it only on request."""

    PUBLIC = "public-buckets"
    IDENTITIES = "identities"
    LOCKS = "locks"


class Trial(ABC):
    """The phases run in the order of the methods. The sites catch up before and after `act`.

    Args:
        first, second: The sites that receive the first and the second of two related requests.
        patience_s: The running time for which a trial waits for a change to take effect.

    Attributes:
        subject: What the trial exercises, as it appears in the report.
        is_versioned: Whether the bucket keeps every version that loses a conflict.
        is_symmetric: Whether swapping the two sites would change nothing.
    """

    guarantee: ClassVar[int]
    subject: ClassVar[str]
    permit: ClassVar[Permit | None] = None
    needs_clocks: ClassVar[bool] = False
    is_versioned: ClassVar[bool] = False
    is_symmetric: ClassVar[bool] = False
    acl: ClassVar[str] = ABSENT

    def __init__(self, sites: RealSites, first: str, second: str, patience_s: float) -> None:
        self.sites = sites
        self.first, self.second = first, second
        self.patience_s = patience_s
        self.transcript = Transcript(sites)
        name = sites.scratch.reserve(
            "bucket", sites.by_name[first], is_protected=self.permit is not None
        )
        self.bucket = Bucket(self.transcript, name)

    async def set_up(self) -> None:
        """Create the bucket with one object.

        Raises:
            SetupError: A request has failed.
        """
        await self.create_bucket()
        if self.is_versioned and self.permit is not Permit.LOCKS:
            await bucket_settings.store(self.bucket, self.first, VERSIONING, ENABLED)
        await self.bucket.put(self.first, _KEY, {ACL: self.acl})

    async def is_ready(self, region: str) -> bool:
        """Return whether the results of `set_up` are in effect in a site."""
        return bool((await self.bucket.list_versions(region)).entries)

    @abstractmethod
    async def act(self) -> None:
        """Send the requests that race with replication."""

    async def inspect(self, region: str) -> None:  # noqa: B027
        """Read the final state in a site. By default, the responses in `act` say everything."""

    def gap(self) -> str:
        """Return why the requests have not exercised the guarantee although none has failed."""
        return ""

    async def create_bucket(self) -> None:
        """Create the bucket in the first site."""
        region, body = self.sites.connections[self.first].s3_region, ""
        if region != "us-east-1":
            constraint = f"<LocationConstraint>{region}</LocationConstraint>"
            body = f"<CreateBucketConfiguration>{constraint}</CreateBucketConfiguration>"
        lock = {"x-amz-bucket-object-lock-enabled": "true"} if self.permit is Permit.LOCKS else {}
        call = self.bucket.call(Kind.CREATE_BUCKET, "CreateBucket", self.first, "")
        await self.transcript.require(call, s3("PUT", f"/{self.bucket.name}", body, lock))
        if self.permit is Permit.PUBLIC:
            await self._allow_public_access()

    async def _allow_public_access(self) -> None:
        """Undo the defaults of Amazon S3, if the store gives them to new buckets."""
        block = f"/{self.bucket.name}?publicAccessBlock="
        response = await self.sites.send(self.first, s3("GET", block), self.sites.root)
        if response is None or b"<BlockPublicPolicy>true" not in response.body:
            return
        await self.transcript.administer(self.first, "DeletePublicAccessBlock", s3("DELETE", block))
        if self.acl:
            request = s3("DELETE", f"/{self.bucket.name}?ownershipControls=")
            await self.transcript.administer(self.first, "DeleteBucketOwnershipControls", request)

    async def put_large(self, region: str, key: str = _KEY) -> Call:
        """Write an object that stays in transit for a moment, even between nearby sites."""
        return await self.bucket.put(region, key, {ACL: self.acl}, self.sites.bulk_size_bytes)

    async def poll(self, is_over: Callable[[], Awaitable[bool]]) -> None:
        """Repeat a query until its response changes, or the patience ends. Only the last counts."""
        count, pause_s = len(self.transcript.calls), _POLL_S
        deadline_s = self.sites.running_s() + self.patience_s
        while not await is_over() and self.sites.running_s() < deadline_s:
            self.transcript.forget_after(count)
            await self.sites.sleep(pause_s)
            pause_s = min(1.5 * pause_s, _POLL_S_MAX)
        self.transcript.polled.add(self.last_call)

    @property
    def last_call(self) -> Call:
        """The call that has started last."""
        return self.transcript.calls[-1]


class OwnChanges(Trial):
    """Reads each change back in its site, while the other site may still have the old object."""

    guarantee, subject = 1, "reads after a write, an overwrite and a deletion in the same site"

    @override
    async def act(self) -> None:
        bucket, region = self.bucket, self.second
        for key in ("new", _KEY):
            await bucket.put(region, key)
            await bucket.get(region, key)
            await bucket.delete(region, key)
            await bucket.get(region, key)


class _LastChange(Trial):
    guarantee, needs_clocks = 2, True

    async def outlast_clock_error(self) -> None:
        pause_s = self.sites.clock_error_s + _GAP_S
        self.transcript.note_pause(pause_s)
        await self.sites.sleep(pause_s)

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.get(region, "key")


class DeletionAfterWrite(_LastChange):
    """Deletes an object that its site has probably not received yet."""

    subject = "a deletion right after a write in another site"

    @override
    async def act(self) -> None:
        await self.put_large(self.first, "key")
        await self.outlast_clock_error()
        await self.bucket.delete(self.second, "key")


class WriteAfterWrite(_LastChange):
    """The earlier write arrives last, because it is larger."""

    subject = "a write right after a write in another site"

    @override
    async def act(self) -> None:
        await self.put_large(self.first, "key")
        await self.outlast_clock_error()
        await self.bucket.put(self.second, "key")


class WriteAfterDeletion(_LastChange):
    """The deletion arrives after the write that follows it."""

    subject = "a write right after a deletion in another site"

    @override
    async def act(self) -> None:
        await self.bucket.delete(self.first, _KEY)
        await self.outlast_clock_error()
        await self.bucket.put(self.second, _KEY)

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.get(region, _KEY)


class ConcurrentWrites(Trial):
    """A client cannot prove that a write had not seen another. With versioning, it need not."""

    guarantee, subject = 3, "simultaneous writes and deletions in a versioned bucket"
    is_versioned = is_symmetric = True

    @override
    async def act(self) -> None:
        await self.sites.gather([self.bucket.put(it, "key") for it in (self.first, self.second)])
        await self.sites.gather(
            [self.bucket.put(self.first, _KEY), self.bucket.delete(self.second, _KEY)]
        )

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.list_versions(region)

    @override
    def gap(self) -> str:
        has_versions = all(it.version for it in self.transcript.history.of_kind(Kind.WRITE))
        return "" if has_versions else "a write got no version ID"


class Rename(Trial):
    """Looks for the new name in the other site as soon as the old name has gone there."""

    guarantee, subject = 3, "a multipart copy that is followed by the deletion of its source"

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        await self.put_large(self.first)

    @override
    async def act(self) -> None:
        async def is_gone() -> bool:
            return not (await self.bucket.get(self.second, _KEY)).is_done

        if (await self.bucket.copy_in_parts(self.first, "renamed", _KEY)).is_done:
            await self.bucket.delete(self.first, _KEY)
            await self.poll(is_gone)
            await self.bucket.get(self.second, "renamed")

    @override
    def gap(self) -> str:
        has_arrived = any(call.code == "NoSuchKey" for call in self.transcript.polled)
        return "" if has_arrived else f"the deletion had no effect within {self.patience_s:.0f} s"


class Tags(Trial):
    """Changes an attribute while the newest version is probably in transit."""

    guarantee, subject = 4, "tagging an object right after a write in another site"
    attribute: ClassVar[str] = TAGS
    value: ClassVar[str] = "red"

    @override
    async def act(self) -> None:
        await self.put_large(self.first)
        await self.bucket.set_attribute(self.second, _KEY, self.attribute, self.value)

    @override
    async def inspect(self, region: str) -> None:
        if (await self.bucket.get(region, _KEY)).is_done:
            await self.bucket.get_attribute(region, _KEY, self.attribute)

    @override
    def gap(self) -> str:
        (change,) = self.transcript.history.of_kind(Kind.SET_ATTRIBUTE)
        return "" if change.is_done else f"{change.action} got {change.code}"


class Acl(Tags):
    """Makes a public object private."""

    subject, permit = "a private ACL right after a write in another site", Permit.PUBLIC
    attribute, value, acl = ACL, ABSENT, PUBLIC

    @override
    async def is_ready(self, region: str) -> bool:
        await self.bucket.get_attribute(region, _KEY, ACL)
        return self.last_call.is_done


class Hold(Tags):
    """Sets a legal hold without naming a version."""

    subject, permit = "a legal hold right after a write in another site", Permit.LOCKS
    attribute, value = HOLD, ON


class Copy(Trial):
    """A copy of the replaced version would bring the old data back."""

    guarantee, subject = 4, "a copy onto the same key right after a write in another site"
    target: ClassVar[str] = _KEY

    @override
    async def act(self) -> None:
        await self.put_large(self.first)
        await self.bucket.copy(self.second, self.target, _KEY)

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.get(region, self.target)


class CopyElsewhere(Copy):
    """A rename that copies the replaced version would drop the newest data."""

    subject, target = "a copy to another key right after a write in another site", "copy"


class NewBucket(Trial):
    """Uses a bucket in one site as soon as another site has created it."""

    guarantee, subject = 5, "a write to a bucket that another site has just created"

    @override
    async def set_up(self) -> None:
        self.transcript.history.contested_names.add(self.bucket.name)
        self.bucket = Bucket(self.transcript, self.bucket.name, refusals=("NoSuchBucket",))

    @override
    async def is_ready(self, region: str) -> bool:
        return True

    @override
    async def act(self) -> None:
        await self.create_bucket()
        await self.bucket.put(self.second, _KEY)


class FullBucket(Trial):
    """Deletes a bucket whose only object is probably in transit."""

    guarantee, subject = 5, "the deletion of a bucket right after a write in another site"

    @override
    async def set_up(self) -> None:
        self.transcript.history.contested_names.add(self.bucket.name)
        await self.create_bucket()

    @override
    async def is_ready(self, region: str) -> bool:
        return (await self.bucket.list_versions(region)).is_done

    @override
    async def act(self) -> None:
        await self.put_large(self.second)
        await bucket_settings.delete_bucket(self.bucket, self.first)


class Setting(Trial):
    """Changes the tags of a bucket, and rolls the change back in the other site."""

    guarantee, subject = 5, "reading a bucket's tags right after another site has changed them"

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        await bucket_settings.store(self.bucket, self.first, TAGS, "red")

    @override
    async def is_ready(self, region: str) -> bool:
        await bucket_settings.read(self.bucket, region, TAGS)
        return self.last_call.found == "red"

    @override
    async def act(self) -> None:
        await bucket_settings.store(self.bucket, self.first, TAGS, "blue")
        await bucket_settings.read(self.bucket, self.second, TAGS)
        await bucket_settings.store(self.bucket, self.second, TAGS, "red")
        await bucket_settings.read(self.bucket, self.first, TAGS)


class ConcurrentSettings(Setting):
    """Covers the only part of guarantee 6 that needs no partition."""

    guarantee, subject, is_symmetric = 6, "simultaneous changes to a bucket's tags", True

    @override
    async def act(self) -> None:
        values = {self.first: "green", self.second: "blue"}
        await self.sites.gather(
            [bucket_settings.store(self.bucket, it, TAGS, value) for it, value in values.items()]
        )

    @override
    async def inspect(self, region: str) -> None:
        await bucket_settings.read(self.bucket, region, TAGS)


class _PolicyTrial(Trial):
    permit = Permit.PUBLIC

    async def probe(self, region: str) -> bool:
        requirement = Requirement(self.bucket.name, POLICY, frozenset({PUBLIC}))
        await self.bucket.probe(region, _KEY, ANONYMOUS, (requirement,))
        return self.last_call.is_done


class PolicyRevocation(_PolicyTrial):
    """Reads anonymously as soon as another site has deleted the public policy."""

    guarantee, subject = 5, "a read right after another site has deleted the bucket's policy"

    @override
    async def set_up(self) -> None:
        await super().set_up()
        await bucket_settings.store(self.bucket, self.first, POLICY, PUBLIC)

    @override
    async def is_ready(self, region: str) -> bool:
        return await self.probe(region)

    @override
    async def act(self) -> None:
        await bucket_settings.store(self.bucket, self.first, POLICY, ABSENT)
        await self.probe(self.second)


class KeyRevocation(Trial):
    """Reads with an access key as soon as another site has deleted that key."""

    guarantee, subject = 5, "a read right after another site has deleted the access key"
    permit = Permit.IDENTITIES
    _user = _key_id = ""

    @override
    async def set_up(self) -> None:
        await super().set_up()
        client, first = self.transcript, self.first
        self._user = self.sites.scratch.reserve("user", self.sites.by_name[first])
        user = {"UserName": self._user}
        try:
            await client.administer(first, "CreateUser", iam("CreateUser", user))
        finally:
            # A store without the IAM API could not confirm a deletion either.
            if self.last_call.is_refused or self.last_call.status == HTTPStatus.NOT_IMPLEMENTED:
                self.sites.scratch.release(self._user)
        document = policy("reader", reading(self.bucket.name, PRIVATE))
        request = iam("PutUserPolicy", {**user, "PolicyName": "read", "PolicyDocument": document})
        await client.administer(first, "PutUserPolicy", request)
        identity = Identity(client, self.bucket.name)
        self._key_id = await identity.create_key(first, self._user, self._user) or ""

    @override
    async def is_ready(self, region: str) -> bool:
        exists = Requirement(self._key_id, EXISTENCE, frozenset({ON}))
        await self.bucket.probe(region, _KEY, self._user, (exists,))
        return self.last_call.is_done

    @override
    async def act(self) -> None:
        identity = Identity(self.transcript, self.bucket.name)
        await identity.delete_key(self.first, self._user, self._key_id)
        await self.is_ready(self.second)


class GrantAfterOverwrite(_PolicyTrial):
    """Publishes a bucket in the site that may still have the overwritten data."""

    guarantee, subject = 7, "publishing a bucket right after an overwrite in another site"

    @override
    async def act(self) -> None:
        await self.put_large(self.first)
        # A policy can take effect in its own site long before its request returns.
        grant = bucket_settings.store(self.bucket, self.second, POLICY, PUBLIC)
        await self.sites.gather([grant, self._await_access()])

    async def _await_access(self) -> None:
        grant = self.last_call

        async def is_over() -> bool:
            return await self.probe(self.second) or grant.is_refused

        await self.poll(is_over)

    @override
    def gap(self) -> str:
        is_denied = self.last_call.status == HTTPStatus.FORBIDDEN
        return f"the public policy had no effect within {self.patience_s:.0f} s" * is_denied


class DeletionAfterHold(Trial):
    """Deletes a version as soon as another site has locked it."""

    guarantee, subject = 10, "deleting a version right after another site has set a legal hold"
    permit, is_versioned = Permit.LOCKS, True

    @override
    async def act(self) -> None:
        (write,) = self.transcript.history.of_kind(Kind.WRITE)
        await self.bucket.set_attribute(self.first, _KEY, HOLD, ON, write.version)
        # MinIO reports a locked version as InvalidRequest.
        bucket = Bucket(self.transcript, self.bucket.name, refusals=("InvalidRequest",))
        await bucket.delete_version(self.second, _KEY, write.version, is_lockable=True)

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.list_versions(region)

    @override
    def gap(self) -> str:
        (hold,) = self.transcript.history.of_kind(Kind.SET_ATTRIBUTE)
        return "" if hold.is_done and hold.version else "the store set no legal hold"


class ConditionalWrites(Trial):
    """Two sites try to create one key at the same time."""

    guarantee, subject = 10, "simultaneous conditional writes"
    is_symmetric = True

    @override
    async def act(self) -> None:
        regions = (self.first, self.second)
        await self.sites.gather([self.bucket.put_if(it, "lock", None) for it in regions])

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.get(region, "lock")

    @override
    def gap(self) -> str:
        has_winner = any(it.is_done and it.expected is not None for it in self.transcript.calls)
        return "" if has_winner else "both writes were refused"


class LockHandover(ConditionalWrites):
    """Releases a lock with a plain deletion, as Terraform does, and takes it in the other site."""

    subject, is_symmetric = "a conditional write right after a deletion in another site", False

    @override
    async def act(self) -> None:
        await self.bucket.put_if(self.second, "lock", None)
        await self.bucket.delete(self.second, "lock")
        await self.bucket.put_if(self.first, "lock", None)


TRIALS: Final[tuple[type[Trial], ...]] = (
    *(OwnChanges, DeletionAfterWrite, WriteAfterWrite, WriteAfterDeletion, ConcurrentWrites),
    *(Rename, Tags, Copy, CopyElsewhere, Acl, Hold),
    *(NewBucket, FullBucket, Setting, PolicyRevocation, KeyRevocation, ConcurrentSettings),
    *(GrantAfterOverwrite, DeletionAfterHold, ConditionalWrites, LockHandover),
)
