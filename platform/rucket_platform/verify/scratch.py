"""Creates the run's buckets, prefixes and accounts, and removes exactly those.

A name is recorded before its creation is requested, because the response may be lost. The name is
forgotten only when the store refuses the request or confirms the deletion. No bucket or account is
ever selected for deletion by a prefix of its name.
"""

from __future__ import annotations

import secrets
import threading
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from itertools import count, cycle
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.clients.iam import IamClient
from rucket_platform.clients.retries import Retries, status_of
from rucket_platform.clients.s3 import Buckets, bucket_location, retrying_client
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.clients.watched_connections import WatchedConnections
from rucket_platform.errors import AdminApiError, PlatformError, ResourceRefused
from rucket_platform.s3model.guards import COMPLIANCE_S
from rucket_platform.targets.cleanup import StillLocked, remove_prefix, unprotect
from rucket_platform.targets.target import Account
from rucket_platform.targets.versioning import enable_versioning
from rucket_platform.verify.conflicts import erase_conflicts
from rucket_platform.verify.existing_bucket import ExistingBucket
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import CheckEnded, Evidence, Status
from rucket_platform.verify.runner import explain, in_background

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.clients.connection import Connection
    from rucket_platform.verify.subject import Region, Subject

_RETRY_INTERVAL_S = 0.3
_LOCKED_INTERVAL_S = 2
_RETENTION_S_MAX = COMPLIANCE_S + 5
_CLEANUP_S_MAX = 30 * 60
# The responses to later attempts are no progress, because a deletion can be refused forever.
_PROMISING_ATTEMPT_COUNT = 3


@dataclass(frozen=True, slots=True)
class Space:
    """An empty place for the objects of a check.

    Attributes:
        prefix: The start of every key that the check may touch. Empty in a temporary bucket.
        versioning: `Enabled`, `Suspended` or an empty string.
        owns_bucket: Whether the check may change the bucket's settings.
    """

    bucket: str
    prefix: str
    versioning: str
    owns_bucket: bool


@dataclass(frozen=True, slots=True)
class _Item:
    """A bucket, an account, a user or an object (named `BUCKET/KEY`) in one region."""

    kind: str
    name: str
    region: Region
    is_replica: bool


class _Attempt(threading.local):
    """What the current thread of the cleanup is doing."""

    is_promising = False


class Scratch:
    """The temporary buckets, accounts and clients of a run.

    Args:
        bucket: The user's bucket. The run then creates only a prefix below `parent`.

    Attributes:
        prefix: The start of the names of all temporary buckets and accounts.
    """

    def __init__(
        self,
        subject: Subject,
        stopping: threading.Event,
        requirements: Requirements | None = None,
        bucket: str = "",
        parent: str = "",
        watchdog: Watchdog | None = None,
    ) -> None:
        name = f"rucket-verify-{secrets.token_hex(6)}"
        self.prefix = f"{name}-"
        self.existing = ExistingBucket(bucket, f"{parent}{name}/") if bucket else None
        self.requirements = requirements or Requirements()
        self.stopping = stopping
        self.retries = Retries(stopping)
        self.watchdog = watchdog or Watchdog()
        self._subject = subject
        self._cleanup = Watchdog()
        self._attempt = _Attempt()
        self._pools: list[WatchedConnections] = []
        self._has_used_existing = False
        self._lock = threading.Lock()
        self._numbers = count(1)
        # Each item that may exist, and why it has not been removed.
        self._remaining: dict[_Item, str] = {}
        self._removers: dict[Connection, Buckets] = {}
        self._protected: set[str] = set()
        self._isolated_keys: dict[str, AccessKeyPair] = {}
        self._clients: dict[tuple[Connection, bool], Any] = {}

    def client(self, connection: Connection, *, has_sdk_checksums: bool = False) -> Any:
        """Return a retrying S3 client that sends nothing once cleanup has begun."""
        with self._lock:
            if (key := (connection, has_sdk_checksums)) not in self._clients:
                client: Any = retrying_client(
                    connection, self.retries, has_sdk_checksums=has_sdk_checksums
                )
                client.meta.events.register("before-call.s3", self._require_running)
                client.meta.events.register("before-send.s3", self._require_running)
                if self.existing is not None:
                    client.meta.events.register("provide-client-params.s3", self.existing.guard)
                self._pools.append(WatchedConnections(connection, self.retries, self.watchdog))
                self._pools[-1].attach(client)
                self._clients[key] = client
            return self._clients[key]

    def space(self, region: Region, *, versioned: bool = False) -> Space:
        """Return a new bucket, or a new prefix in the user's bucket."""
        client = self.client(region.connection())
        if self.existing is None:
            bucket = self.bucket(region)
            if versioned:
                enable_versioning(client, bucket)
            return Space(bucket, "", "Enabled" * versioned, owns_bucket=True)
        with self._lock:
            self._require_running()
            self._has_used_existing = True
            prefix = f"{self.existing.prefix}{next(self._numbers)}/"
        versioning = self.existing.versioning(client)
        if versioned and versioning != "Enabled":
            text = f"Versioning is not enabled on bucket {self.existing.name}."
            raise CheckEnded(text, Status.NOT_APPLICABLE)
        return Space(self.existing.name, prefix, versioning, owns_bucket=False)

    def bucket(self, region: Region, *, is_protected: bool = False, has_lock: bool = False) -> str:
        """Create a bucket, and return its name.

        Args:
            is_protected: Whether the bucket may get a policy or locks, which the cleanup removes.
        """
        if self.existing is not None:
            text = "The check needs a bucket of its own, which --bucket forbids."
            raise CheckEnded(text, Status.NOT_APPLICABLE)
        connection = region.connection()
        client, name = self.client(connection), self._record("bucket", region)
        if is_protected:
            self._protected.add(name)
        options = {"ObjectLockEnabledForBucket": True} if has_lock else {}
        try:
            client.create_bucket(Bucket=name, **options, **bucket_location(connection.s3_region))
        except ClientError as error:
            evidence = explain(error)
            was_repeated = error.response["ResponseMetadata"].get("RetryAttempts")
            if was_repeated and error.response["Error"].get("Code") == "BucketAlreadyOwnedByYou":
                return name
            if was_repeated or (
                status_of(error) >= HTTPStatus.INTERNAL_SERVER_ERROR
                and not (has_lock and evidence.status is Status.NOT_SUPPORTED)
            ):
                raise CheckEnded(evidence.text, evidence.status) from None
            self._forget(name)
            if has_lock:
                raise CheckEnded(evidence.text, Status.NOT_SUPPORTED) from None
            text = f"{evidence.text} Use a key that may create buckets, or pass --bucket."
            raise CheckEnded(text, Status.UNCHECKED) from None
        return name

    def reserve(self, kind: str, home: Region, *, is_protected: bool = False) -> str:
        """Return the name for a `bucket` or an IAM `user` that the caller creates."""
        name = self._record(kind, home)
        if is_protected:
            self._protected.add(name)
        return name

    def release(self, name: str) -> None:
        """Forget a reserved name, because the store has refused to create it."""
        self._forget(name)

    def object_key(self, bucket: str, regions: list[Region]) -> str:
        """Return a new key in a stack's own bucket, which the cleanup erases in these regions."""
        with self._lock:
            self._require_running()
            key = f"{self.prefix}{next(self._numbers)}.probe"
            for region in regions:
                item = _Item("object", f"{bucket}/{key}", region, is_replica=False)
                self._remaining[item] = "no response"
            return key

    def account(self, region: Region, role: str) -> Account:
        """Create a separate account, and confirm that it can see nothing that already exists.

        s3-tests deletes every role and OpenID Connect provider that its accounts can list, and
        every listed bucket that contains a prefix.
        """
        admin = region.admin()
        name = self._record("account", region)
        try:
            user = admin.create_user(name, display_name=name, email=f"{name}@example.com")
        except AdminApiError as error:
            if error.status < HTTPStatus.INTERNAL_SERVER_ERROR:
                self._forget(name)
            raise
        key = AccessKeyPair(secrets.token_hex(10).upper(), secrets.token_hex(20))
        admin.create_access_key(name, key)
        connection = _with_key(region.connection(), key)
        with Buckets(connection) as buckets, IamClient(connection) as iam:
            if (
                buckets.names()
                or iam.call("list_users")["Users"]
                or iam.call("list_roles")["Roles"]
                or iam.call("list_open_id_connect_providers")["OpenIDConnectProviderList"]
            ):
                text = "A new account can list existing resources, so s3-tests was not started."
                raise CheckEnded(text, Status.UNCHECKED)
        self._isolated_keys[name] = key
        details = user.canonical_id, user.display_name, user.email or ""
        return Account(role, key.access_key_id, key.secret_access_key, *details)

    def remove_all(self, idle_s: float) -> Evidence:
        """Delete everything in every region, and name whatever may remain.

        Args:
            idle_s: The running time without progress after which the cleanup gives up.
        """
        with self._lock:
            self.stopping.set()
            items = list(self._remaining)
        self._cleanup = Watchdog(idle_s)
        if self._has_used_existing:
            return self._remove_prefix()
        has_ended = threading.Event()
        removals = [in_background(partial(self._remove, item, has_ended)) for item in items]
        self._cleanup.wait(removals, self._must_give_up)
        has_ended.set()
        with self._lock:
            remaining = dict(self._remaining)
        self._close_clients()
        if remaining:
            return Evidence(_describe_leftovers(remaining), Status.UNCHECKED)
        if not items:
            return Evidence("Nothing was created.", Status.NOT_APPLICABLE, "Nothing was created")
        kinds = [item.kind for item in items if not item.is_replica]
        counts = " and ".join(
            f"{kinds.count(kind)} {kind}{'s' * (kinds.count(kind) > 1)}"
            for kind in dict.fromkeys(kinds)
        )
        witness = "Every region" if self._subject.sites else "The store"
        text = f"The run deleted its {counts}. {witness} confirmed the deletion."
        if reason := self._erase_conflicts({item.name for item in items}):
            text += f" The conflicts of its buckets may remain until they expire: {reason}."
            # The key of an endpoint needs no access to the admin API.
            return Evidence(text, Status.WARNING if self._subject.is_stack else Status.PASSED)
        return Evidence(text, brief=f"{counts} deleted, nothing left")

    def _erase_conflicts(self, names: set[str]) -> str:
        sites = [site for site in self._subject.sites if site.responding]
        is_rucket = any(site.target.product.startswith("Rucket") for site in sites)
        if not (sites and (self._subject.is_stack or is_rucket)):
            return ""
        erasure = in_background(partial(erase_conflicts, sites, names, self._cleanup.note_progress))
        self._cleanup.wait([erasure], self._must_give_up)
        return erasure.result() if erasure.done() else "the erasure timed out"

    def _must_give_up(self) -> bool:
        return self._cleanup.is_silent() or self._cleanup.now_s() >= _CLEANUP_S_MAX

    def _remove_prefix(self) -> Evidence:
        existing, connection = self.existing, self._subject.regions[0].target.connection()
        assert existing is not None
        place = connection, existing.name, existing.prefix
        removal = in_background(partial(remove_prefix, *place, self._cleanup.note_progress))
        self._cleanup.wait([removal], self._must_give_up)
        try:
            remainder = removal.result(0)
        except Exception as error:  # noqa: BLE001 -- the report must name what may remain
            reason = "The deletion timed out." if not removal.done() else explain(error).text
            return Evidence(f"Test data may remain in {existing}. {reason}", Status.UNCHECKED)
        finally:
            self._close_clients()
        if remainder is None:
            return Evidence(f"The run deleted {existing}.", brief="Prefix deleted, nothing left")
        text = remainder.text[0].upper() + remainder.text[1:]
        return Evidence(text, Status.UNCHECKED if remainder.has_objects else Status.WARNING)

    def _close_clients(self) -> None:
        with self._lock:
            for client in (
                *self._clients.values(),
                *self._pools,
                *(one.client for one in self._removers.values()),
            ):
                client.close()

    def _require_running(self, **_: object) -> None:
        if self.stopping.is_set():
            raise CheckEnded("The run has ended.", Status.UNCHECKED)

    def _record(self, kind: str, home: Region) -> str:
        with self._lock:
            self._require_running()
            name = f"{self.prefix}{next(self._numbers)}"
            unreached = [one for one in self._subject.further_sites if not one.responding]
            for region in [one for one in self._subject.sites if one not in unreached] or [home]:
                self._remaining[_Item(kind, name, region, region is not home)] = "no response"
            return name

    def _forget(self, name: str) -> None:
        with self._lock:
            for item in [item for item in self._remaining if item.name == name]:
                del self._remaining[item]

    def _remove(self, item: _Item, has_ended: threading.Event) -> None:
        cleanup, attempt_count = self._cleanup, 0
        for url in cycle(item.region.responding):
            idle_share = cleanup.idle_s() / cleanup.silence_s
            # Replication normally deletes a replica, so it gets a head start.
            deletes = not item.is_replica or idle_share > 0.5 or attempt_count > 0
            attempt_count += deletes
            self._attempt.is_promising = deletes and attempt_count <= _PROMISING_ATTEMPT_COUNT
            connection, pause_s = item.region.target.connection(endpoint=url), _RETRY_INTERVAL_S
            try:
                if deletes:
                    self._delete(item, connection, is_last_chance=idle_share > 0.8)
                if not deletes and self._has_original(item):
                    reason = "the deletion is unconfirmed"
                else:
                    reason = "it still exists" if self._exists(item, connection) else ""
            except StillLocked as error:
                reason, pause_s = str(error), _LOCKED_INTERVAL_S
                if cleanup.now_s() < _RETENTION_S_MAX:
                    cleanup.note_progress()
            except PlatformError as error:
                reason = str(error)
            with self._lock:
                if not reason:
                    self._remaining.pop(item, None)
                    cleanup.note_progress()
                    return
                self._remaining[item] = reason
            if has_ended.wait(pause_s):
                return

    def _has_original(self, replica: _Item) -> bool:
        with self._lock:
            return any(one.name == replica.name and not one.is_replica for one in self._remaining)

    def _note_response(self, **_: object) -> None:
        if self._attempt.is_promising:
            self._cleanup.note_progress()

    def _buckets(self, connection: Connection) -> Buckets:
        """Return the client for the cleanup. Creating a client costs more than a request."""
        with self._lock:
            if connection not in self._removers:
                buckets = Buckets(connection, attempt_count_max=0, retries=Retries())
                buckets.client.meta.events.register("after-call.s3", self._note_response)
                self._removers[connection] = buckets
            return self._removers[connection]

    def _exists(self, item: _Item, connection: Connection) -> bool:
        if item.kind == "account":
            return AdminClient(connection).find_user(item.name) is not None
        if item.kind == "user":
            return _has_user(connection, item.name)
        if item.kind == "object":
            return self._buckets(connection).has_versions(*item.name.split("/"))
        return self._buckets(connection).exists(item.name)

    def _delete(self, item: _Item, connection: Connection, *, is_last_chance: bool) -> None:
        if item.kind == "object":
            self._buckets(connection).erase_prefix(*item.name.split("/"))
            return
        if item.kind == "user":
            with IamClient(connection) as iam:
                iam.delete_user(item.name)
            return
        if item.kind == "bucket":
            buckets = self._buckets(connection)
            if item.name in self._protected and unprotect(buckets.client, item.name):
                with suppress(ResourceRefused):  # The bucket normally needs no second emptying.
                    buckets.delete(item.name, force=False)
                    return
            buckets.delete(item.name, force=True)
            return
        admin, key = AdminClient(connection), self._isolated_keys.get(item.name)
        try:
            admin.delete_user(item.name)
        except AdminApiError as error:
            if error.code != "UserOwnsBuckets" or key is None:
                raise
            if is_last_chance:
                admin.delete_access_key(item.name, key.access_key_id)
                reason = "its key was revoked, but it owns buckets. See `rucket admin bucket list`"
                raise ResourceRefused(reason) from None
            _delete_own_buckets(_with_key(connection, key), self._note_response)


def _has_user(connection: Connection, name: str) -> bool:
    with IamClient(connection) as iam:
        return iam.call_if_exists("get_user", UserName=name) is not None


def _with_key(connection: Connection, key: AccessKeyPair) -> Connection:
    return replace(
        connection,
        access_key_id=key.access_key_id,
        secret_access_key=key.secret_access_key,
        session_token=None,
    )


def _delete_own_buckets(account: Connection, on_response: Callable[..., None]) -> None:
    """Use the temporary account's key, which has no rights to any other bucket."""
    with Buckets(account, attempt_count_max=0) as buckets:
        buckets.client.meta.events.register("after-call.s3", on_response)
        for name in buckets.names():
            # An interrupted test can leave a public bucket, a policy that denies, or a legal hold.
            with suppress(ResourceRefused):  # The caller tries again.
                unprotect(buckets.client, name)
                buckets.delete(name, force=True)


def _describe_leftovers(remaining: dict[_Item, str]) -> str:
    sentences = []
    for region in dict.fromkeys(item.region for item in remaining):
        items = [item for item in remaining if item.region is region]
        names = ", ".join(f"{item.kind} {item.name}" for item in items)
        place = f"Region {region.name}" if region.name else "The store"
        advice = (
            "Replication will delete them when it resumes."
            if all(item.is_replica for item in remaining)
            else "Delete them yourself."
        )
        # Every retention matters, because it says when its bucket can be deleted.
        locks = [
            f"{one.name}: {remaining[one]}" for one in items if "locked until" in remaining[one]
        ]
        reason = "; ".join(locks) or remaining[items[0]]
        sentences.append(f"{place} may still have {names} ({reason}). {advice}")
    return " ".join(sentences)
