"""Provides the bucket and the prefix of a run, and removes the run's data afterwards."""

from __future__ import annotations

import secrets
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from loadtests.errors import LoadTestError, NotSupportedError
from loadtests.workload import CONTENDED, LOCKED, VERSIONED
from rucket_platform.clients.retries import Cause, Retries, cause_of
from rucket_platform.clients.s3 import bucket_location, retrying_client, s3_client
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.targets.capabilities import Capability, Support, probe
from rucket_platform.targets.cleanup import creating_bucket, remove_prefix, try_remove_bucket
from rucket_platform.targets.versioning import enable_versioning

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from loadtests.workload import Workload
    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress

_CAPABILITIES = {
    CONTENDED: (Capability.IF_NONE_MATCH, Capability.IF_MATCH),
    VERSIONED: (Capability.VERSIONING,),
    LOCKED: (Capability.OBJECT_LOCK, Capability.TAGGING),
}


@dataclass(slots=True)
class RunBucket:
    """The location of a run's objects.

    Attributes:
        wrong_features: The features that the server accepted, but implements incorrectly.
        is_kept: Set this to keep the objects after the run.
    """

    name: str
    prefix: str
    wrong_features: tuple[str, ...] = ()
    is_kept: bool = False


@contextmanager
def run_bucket(
    connection: Connection,
    workload: Workload,
    progress: Progress,
    on_leftovers: Callable[[str], None] = lambda _: None,
) -> Iterator[RunBucket]:
    """Yield a new prefix in a new bucket, or in the workload's bucket, whose settings never change.

    Args:
        on_leftovers: Receives the description of any data that the cleanup could not delete.

    Raises:
        NotSupportedError: The server lacks a feature that the workload needs.
        LoadTestError: The bucket could not be prepared.
    """
    run_id = secrets.token_hex(6)
    name, prefix = workload.bucket or f"load-{run_id}", f"{workload.prefix}rucket-load-{run_id}/"
    bucket = RunBucket(name, prefix)

    def remove() -> None:
        if bucket.is_kept:
            return
        if not workload.bucket:
            if problem := try_remove_bucket(connection, name, progress):
                on_leftovers(problem)
        elif remainder := remove_prefix(connection, name, prefix):
            progress.log(remainder.text)
            if remainder.has_objects or remainder.has_versions:
                on_leftovers(remainder.text)

    with ExitStack() as cleanup:
        if workload.bucket:
            progress.log(f"using only s3://{name}/{prefix}")
            cleanup.callback(remove)
        bucket.wrong_features = _probe(connection, workload, prefix, progress, on_leftovers)
        if not workload.bucket:
            options = bucket_location(connection.s3_region)
            options |= {"ObjectLockEnabledForBucket": True} if workload.feature == LOCKED else {}
            try:
                with (
                    interrupts_deferred(),
                    closing(s3_client(connection, has_sdk_checksums=False)) as client,
                ):
                    Retries().attach(client)
                    with creating_bucket(connection, name, progress):
                        client.create_bucket(Bucket=name, **options)
                    cleanup.callback(remove)
                    if workload.feature == VERSIONED:
                        enable_versioning(client, name)
            except (BotoCoreError, ClientError) as error:
                raise LoadTestError(
                    f"cannot create a bucket at {connection.endpoint}: {error}. To use an existing "
                    "bucket, pass --bucket NAME."
                ) from error
        if workload.storage_class:
            _require_storage_class(connection, bucket, workload.storage_class)
        yield bucket


def _require_storage_class(connection: Connection, bucket: RunBucket, wanted: str) -> None:
    """Write and read an object, so that the report names only a class that it has measured."""
    where, name = {"Bucket": bucket.name, "Key": f"{bucket.prefix}probe"}, f"storage class {wanted}"
    client: Any = retrying_client(connection)
    try:
        with closing(client):
            client.put_object(**where, Body=b"probe", StorageClass=wanted)
            response = client.get_object(**where)
            response["Body"].read()
            client.delete_object(**where)
    except (BotoCoreError, ClientError) as error:
        refusals = {Cause.REFUSED, Cause.NOT_SUPPORTED}
        if isinstance(error, ClientError) and cause_of(error) in refusals:
            raise NotSupportedError(f"{name}: {error}".rstrip(".")) from error
        raise LoadTestError(f"cannot write and read an object in {name}: {error}") from error
    if (found := response.get("StorageClass", "STANDARD")) != wanted:
        raise NotSupportedError(f"{name}: the store has put an object into {found} instead")


def _probe(
    connection: Connection,
    workload: Workload,
    prefix: str,
    progress: Progress,
    on_leftovers: Callable[[str], None],
) -> tuple[str, ...]:
    wanted: list[Capability] = [*_CAPABILITIES.get(workload.feature, ())]
    if "range" in dict(workload.mix):
        wanted.append(Capability.RANGES)
    if workload.largest_bytes > workload.part_size:
        wanted.append(Capability.MULTIPART)
    findings = probe(
        connection,
        wanted,
        progress,
        bucket=workload.bucket or None,
        prefix=prefix,
        on_leftovers=on_leftovers,
    )
    for finding in findings.values():
        if finding.support is Support.NOT_SUPPORTED:
            raise NotSupportedError(str(finding))
        # In any other inconclusive case, the run itself shows what fails.
        if finding.support is Support.UNKNOWN and finding.capability is Capability.VERSIONING:
            raise LoadTestError(f"the profile {VERSIONED} cannot run: {finding.detail}")
    return tuple(str(found) for found in findings.values() if found.support is Support.WRONG)
