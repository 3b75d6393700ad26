"""Checks that the buckets of a stack have their declared settings, and that they replicate."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.bucket_state import observe
from rucket_platform.clients.listings import keys_of
from rucket_platform.clients.s3 import Buckets
from rucket_platform.invocation import command
from rucket_platform.verify.node_checks import require_running_job
from rucket_platform.verify.results import Area, Check, CheckEnded, Evidence, Status, require
lazy from rucket_platform.provider.resource_kind import changed

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.stacks.declared_buckets import DeclaredBucket
    from rucket_platform.verify.runner import Runner
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region, Subject

_SIZE_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class DeclaredChecks:
    """The checks of a stack's own buckets.

    Attributes:
        timeout_s: How long a change may take to arrive.
    """

    subject: Subject
    scratch: Scratch
    runner: Runner
    timeout_s: float

    def checks(self) -> Iterator[Check]:
        """Yield the checks, which can run concurrently."""
        subject = self.subject
        for region in subject.regions:
            buckets = [
                one for one in subject.buckets if subject.replicates or one.region == region.name
            ]
            if buckets:
                run = partial(self._check_settings, region, buckets)
                yield Check(Area.DECLARATIONS, region.name, "Bucket settings", run)
            check = partial(Check, Area.REPLICATION, region.name)
            for name, bucket in {one.name: one for one in buckets if one.rules}.items():
                yield check(f"Backlog of {name}", partial(self._check_backlog, region, name))
                if bucket.links:
                    yield check(f"Copies of {name}", partial(self._check_copies, region, bucket))

    def _check_settings(self, region: Region, declared: list[DeclaredBucket]) -> Evidence:
        problems, admin = [], region.admin()
        with Buckets(region.connection()) as buckets:
            for bucket in declared:
                if not buckets.exists(bucket.name):
                    problems.append(f"Bucket {bucket.name} does not exist.")
                    continue
                found = observe(buckets, admin, bucket.name, bucket.settings)
                if keys := sorted(changed(bucket.settings, found, bucket.settings)):
                    problems.append(
                        f"Bucket {bucket.name} differs from the stack in {', '.join(keys)}."
                    )
                self.runner.watchdog.note_progress()
        for link in (link for bucket in self.subject.buckets for link in bucket.links):
            if link.destination == region.name:
                key = admin.find_service_key(link.access_key_id) or {}
                if key.get("policy") != link.policy or key.get("disabled"):
                    problems.append(
                        f"The key that copies {link.bucket} from {link.source} is missing, is "
                        "disabled or has another policy."
                    )
        advice = f"See `{command('preview', self.subject.name)}`."
        require(not problems, " ".join([*problems, advice]))
        return Evidence("Every declared bucket exists and has its declared settings.")

    def _check_backlog(self, region: Region, bucket: str) -> Evidence:
        """Require every earlier version to have been sent, because new objects can overtake it."""
        admin, advice = region.admin(), f"See `rucket admin replication status {bucket}`."
        require_running_job(admin, region, "bucket-replication")
        # A write gives the region's own time, and lets the progress of an idle target advance.
        client, space = self.scratch.client(region.connection()), self.scratch.space(region)
        marker = {"Bucket": space.bucket, "Key": f"{space.prefix}clock"}
        client.put_object(**marker, Body=b"")
        started_ms = client.head_object(**marker)["LastModified"].timestamp() * 1000

        def judge() -> Evidence:
            targets = admin.bucket_replication(bucket)["targets"]
            require(bool(targets), f"Bucket {bucket} has no replication rules.")
            for target in targets:
                title = f"Target {target['target'] or 'local'}"
                if failures := target["failures"]:
                    reason = failures[0]["reason"].rstrip(".")
                    text = f"{title} has rejected versions of bucket {bucket}: {reason}. {advice}"
                    return Evidence(text, Status.FAILED)
                if target["is_comparing"] or target["done_until_ms"] < started_ms:
                    raise CheckEnded(
                        f"{title} lacks earlier versions of {bucket}.{_progress(target)} {advice}"
                    )
            return Evidence(
                "All earlier versions have been sent, and none was rejected.",
                brief=f"No backlog in {bucket}",
            )

        return self.runner.retry(judge, self.timeout_s)

    def _check_copies(self, source: Region, bucket: DeclaredBucket) -> Evidence:
        """Require a temporary object, and then its deletion, to arrive in every copy."""
        names = sorted(link.destination for link in bucket.links)
        copies = [region for region in self.subject.regions if region.name in names]
        if reason := self._reason_not_to_write(bucket, [source, *copies]):
            text = f"No test object was written to {bucket.name}, because {reason}."
            return Evidence(text, Status.NOT_APPLICABLE)
        key = self.scratch.object_key(bucket.name, [source, *copies])
        probe, body = {"Bucket": bucket.name, "Key": key}, os.urandom(_SIZE_BYTES)
        writer = self.scratch.client(source.connection())
        readers = {copy.name: self.scratch.client(copy.connection()) for copy in copies}

        def require_listed(count: int, change: str) -> None:
            for name, reader in readers.items():
                require(
                    len(list(keys_of(reader, Bucket=bucket.name, Prefix=key))) == count,
                    f"{change} in bucket {bucket.name} was not copied from {source.name} to {name} "
                    f"within {self.timeout_s:.0f} s. See `rucket admin job list` in {source.name}.",
                )

        encryption = writer.put_object(**probe, Body=body).get("ServerSideEncryption")
        started_s = time.monotonic()
        self.runner.retry(partial(require_listed, 1, "A new object"), self.timeout_s)
        delay = f"{time.monotonic() - started_s:.2f} s"
        for name, reader in readers.items():
            replica = reader.get_object(**probe)
            require(replica["Body"].read() == body, f"An object changed on its way to {name}.")
            is_exposed = encryption and "ServerSideEncryption" not in replica
            require(not is_exposed, f"An encrypted object is stored unencrypted in {name}.")
        writer.delete_object(**probe)
        self.runner.retry(partial(require_listed, 0, "A deletion"), self.timeout_s)
        return Evidence(
            f"A new object reached {', '.join(names)} intact within {delay}, and its deletion "
            "followed.",
            brief=f"Copied {bucket.name} in {delay}",
        )

    def _reason_not_to_write(self, bucket: DeclaredBucket, regions: list[Region]) -> str | None:
        """Ask the servers, because a stack does not have to declare all settings of a bucket."""
        if self.scratch.existing is not None:
            return "--bucket forbids writes to other buckets"
        settings = dict.fromkeys(("object_lock", "notifications", "replication"))
        own_rules = {link.target for link in bucket.links}
        for region in regions:
            with Buckets(region.connection()) as buckets:
                found: dict[str, Any] = buckets.settings(bucket.name, settings)
            if (found["object_lock"] or {}).get("Rule"):
                return "its default retention would prevent the cleanup"
            if found["notifications"]:
                return "it would send notifications"
            rules = (found["replication"] or {}).get("Rules", ())
            if region.name == bucket.region and {rule["ID"] for rule in rules} - own_rules:
                return "it also replicates to other buckets"
        return None


def _progress(target: dict[str, Any]) -> str:
    if target["is_comparing"] or not target["done_until_ms"]:
        return ""
    until = datetime.fromtimestamp(target["done_until_ms"] / 1000, UTC)
    return f" It has the versions that were written before {until:%Y-%m-%d %H:%M:%S} UTC."
