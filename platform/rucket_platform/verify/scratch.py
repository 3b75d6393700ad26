"""Creates the run's buckets and accounts, and removes exactly those.

A name is recorded before its creation is requested, because the response may be lost. The name is
forgotten only when the store refuses the request or confirms the deletion. Nothing is ever selected
for deletion by a prefix.
"""

from __future__ import annotations

import secrets
import threading
import time
from concurrent.futures import wait
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from itertools import count, cycle
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.clients.iam import IamClient
from rucket_platform.clients.listings import pages_of
from rucket_platform.clients.s3 import Buckets, bucket_location, s3_client
from rucket_platform.errors import AdminApiError, PlatformError, ResourceRefused
from rucket_platform.targets.target import Account
from rucket_platform.verify.results import CheckEnded, Evidence, Status
from rucket_platform.verify.runner import explain, in_background, status_of

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.verify.subject import Region, Subject

_RETRY_INTERVAL_S = 0.3


@dataclass(frozen=True, slots=True)
class _Item:
    """A bucket or an account in one region."""

    kind: str
    name: str
    region: Region
    is_replica: bool


class Scratch:
    """The temporary buckets, accounts and clients of a run."""

    def __init__(self, subject: Subject, stopping: threading.Event) -> None:
        self.prefix = f"rucket-verify-{secrets.token_hex(6)}-"
        self._subject = subject
        self._stopping = stopping
        self._lock = threading.Lock()
        self._numbers = count(1)
        # Each item that may exist, and why it has not been removed.
        self._remaining: dict[_Item, str] = {}
        self._isolated_keys: dict[str, AccessKeyPair] = {}
        self._clients: dict[Connection, Any] = {}

    def client(self, connection: Connection) -> Any:
        """Return an S3 client that never retries, and sends nothing once cleanup has begun."""
        with self._lock:
            if connection not in self._clients:
                client = self._clients[connection] = s3_client(connection, attempt_count_max=0)
                client.meta.events.register("before-call.s3", self._require_running)
            return self._clients[connection]

    def bucket(self, region: Region) -> str:
        """Create a bucket, and return its name."""
        connection = region.connection()
        client, name = self.client(connection), self._record("bucket", region)
        try:
            client.create_bucket(Bucket=name, **bucket_location(connection.s3_region))
        except ClientError as error:
            if status_of(error) >= HTTPStatus.INTERNAL_SERVER_ERROR:
                raise CheckEnded(explain(error).text) from None
            self._forget(name)
            text = f"{explain(error).text} Use a key that may create buckets in this region."
            raise CheckEnded(text, Status.UNCHECKED) from None
        return name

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

    def remove_all(self, timeout_s: float) -> Evidence:
        """Delete everything in every region, and name whatever may remain."""
        with self._lock:
            self._stopping.set()
            items = list(self._remaining)
        wait([in_background(partial(self._remove, item, timeout_s)) for item in items], timeout_s)
        with self._lock:
            remaining = dict(self._remaining)
            for client in self._clients.values():
                client.close()
        if remaining:
            return Evidence(_describe_leftovers(remaining), Status.UNCHECKED)
        if not items:
            return Evidence("Nothing was created.", Status.NOT_APPLICABLE, "Nothing was created")
        kinds = [item.kind for item in items if not item.is_replica]
        counts = " and ".join(
            f"{kinds.count(kind)} {kind}{'s' * (kinds.count(kind) > 1)}"
            for kind in dict.fromkeys(kinds)
        )
        witness = "Every region" if self._subject.replicates else "The store"
        text = f"The run deleted its {counts}. {witness} confirmed the deletion."
        return Evidence(text, brief=f"{counts} deleted, nothing left")

    def _require_running(self, **_: object) -> None:
        if self._stopping.is_set():
            raise CheckEnded("The run has ended.", Status.UNCHECKED)

    def _record(self, kind: str, home: Region) -> str:
        with self._lock:
            self._require_running()
            name = f"{self.prefix}{next(self._numbers)}"
            for region in self._subject.regions if self._subject.replicates else (home,):
                self._remaining[_Item(kind, name, region, region is not home)] = "no response"
            return name

    def _forget(self, name: str) -> None:
        with self._lock:
            for item in [item for item in self._remaining if item.name == name]:
                del self._remaining[item]

    def _remove(self, item: _Item, timeout_s: float) -> None:
        started_s = time.monotonic()
        for url in cycle(item.region.responding):
            elapsed_share = (time.monotonic() - started_s) / timeout_s
            if elapsed_share >= 1:
                return
            connection = item.region.target.connection(endpoint=url)
            try:
                # Replication normally deletes a replica, so it gets a head start.
                if not item.is_replica or elapsed_share > 0.5:
                    self._delete(item, connection, is_last_chance=elapsed_share > 0.8)
                reason = "it still exists" if _exists(item, connection) else ""
            except PlatformError as error:
                reason = str(error)
            with self._lock:
                if not reason:
                    self._remaining.pop(item, None)
                    return
                self._remaining[item] = reason
            time.sleep(_RETRY_INTERVAL_S)

    def _delete(self, item: _Item, connection: Connection, *, is_last_chance: bool) -> None:
        if item.kind == "bucket":
            with Buckets(connection, attempt_count_max=0) as buckets:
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
            _delete_own_buckets(_with_key(connection, key))


def _with_key(connection: Connection, key: AccessKeyPair) -> Connection:
    return replace(
        connection,
        access_key_id=key.access_key_id,
        secret_access_key=key.secret_access_key,
        session_token=None,
    )


def _delete_own_buckets(account: Connection) -> None:
    """Use the temporary account's key, which has no rights to any other bucket."""
    with Buckets(account, attempt_count_max=0) as buckets, closing(s3_client(account)) as client:
        for name in buckets.names():
            # An interrupted test can leave a public bucket, a policy that denies, or a legal hold.
            with suppress(ClientError):
                client.delete_bucket_policy(Bucket=name)
                client.get_object_lock_configuration(Bucket=name)
                pages = pages_of(client, "list_object_versions", Bucket=name)
                for version in (each for page in pages for each in page.get("Versions", ())):
                    client.put_object_legal_hold(
                        Bucket=name,
                        Key=version["Key"],
                        VersionId=version["VersionId"],
                        LegalHold={"Status": "OFF"},
                    )
            with suppress(ResourceRefused):  # The caller tries again.
                buckets.delete(name, force=True)


def _exists(item: _Item, connection: Connection) -> bool:
    if item.kind == "account":
        return AdminClient(connection).find_user(item.name) is not None
    with Buckets(connection, attempt_count_max=0) as buckets:
        return buckets.exists(item.name)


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
        sentences.append(f"{place} may still have {names} ({remaining[items[0]]}). {advice}")
    return " ".join(sentences)
