"""Applies every protection to every operation, so that no operation can be forgotten.

The model of an operation knows nothing about protections. This module adds their reasons to refuse
the request beforehand, and attaches them to whatever the operation has created afterwards.
"""

from __future__ import annotations

from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.s3model.model import acls, cors, encryption, locks, permissions
from rucket_platform.s3model.model.exchange import Exchange, Expectation
from rucket_platform.s3model.model.state import Protection

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.s3model.model.state import Bucket

# Other programs check these rules. A store that breaks them may still protect its data.
_UNRELATED = frozenset(
    "null-version version-id delete-marker repeated-delete-marker list-uploads upload-order "
    "read-if-none-match default-type tag-count last-modified list-prefixes list-versions "
    "list-fields".split()
)


def apply(
    bucket: Bucket, exchange: Exchange, operation: Callable[[Bucket, Exchange], None]
) -> None:
    """Model an operation in a bucket whose protections the program controls."""
    try:
        _apply(bucket, exchange, operation)
    finally:
        exchange.differences = [one for one in exchange.differences if one.rule not in _UNRELATED]


def _apply(
    bucket: Bucket, exchange: Exchange, operation: Callable[[Bucket, Exchange], None]
) -> None:
    call, given = exchange.call, exchange.given
    variants = [call.via] * (call.via != "header") + ["virtual-host"] * ("VirtualHost" in given)
    exchange.variant = "-".join(variants)
    if "Origin" in given:
        cors.check_headers(bucket, exchange)
    if call.operation == "DeleteObjects":
        if not _exclude_protected_entries(bucket, exchange):
            return
    elif call.operation != "OptionsObject":
        _add_refusals(bucket, exchange)
    key = given.get("Key", "")
    earlier, upload_count = [*bucket.versions.get(key, ())], len(bucket.uploads)
    operation(bucket, exchange)
    if exchange.response.status >= HTTPStatus.MULTIPLE_CHOICES:
        return
    for upload in bucket.uploads[upload_count:]:
        upload.protection = _requested(bucket, exchange)
    version = bucket.find(key, given.get("VersionId"))
    if version is None or version.is_marker:
        return
    if version not in earlier:
        started = [one.protection for one in bucket.uploads if one.id == given.get("UploadId")]
        version.protection = started[0] if started else _requested(bucket, exchange)
        if not started and call.via != "form":
            encryption.check_headers(exchange, version.protection, version.writer)
    elif call.operation in {"GetObject", "HeadObject"} and not exchange.required_rule:
        encryption.check_headers(exchange, version.protection, version.writer)
        # These headers need permissions of their own.
        if not call.caller and not bucket.settings.statements:
            locks.check_headers(exchange, version)


def _add_refusals(bucket: Bucket, exchange: Exchange) -> None:
    for check in (permissions.check, acls.check, locks.check, encryption.check):
        check(bucket, exchange)


def _requested(bucket: Bucket, exchange: Exchange) -> Protection:
    given, key = exchange.given, encryption.key_of(exchange)
    return Protection(
        retention=locks.requested(bucket, exchange),
        is_held=bucket.settings.has_lock and given.get("ObjectLockLegalHoldStatus") == "ON",
        grants=acls.requested(bucket, given),
        owner=acls.writer_of(bucket, exchange),
        customer_key=key,
        is_encrypted=not key and ("ServerSideEncryption" in given or bucket.settings.is_encrypted),
    )


def _exclude_protected_entries(bucket: Bucket, exchange: Exchange) -> bool:
    """Judge each entry of DeleteObjects like DeleteObject, and leave the deleted entries.

    Returns:
        Whether the model of the operation must still run.
    """
    if exchange.is_unauthorized:
        return True
    batch, errors = exchange.given["Delete"], exchange.found("Errors") or []
    common = {name: value for name, value in exchange.given.items() if name != "Delete"}
    is_accepted = exchange.response.status < HTTPStatus.MULTIPLE_CHOICES
    deleted, refused = [], []
    for entry in batch["Objects"]:
        call = replace(exchange.call, operation="DeleteObject", parameters=common | entry)
        single = Exchange(call, exchange.response)
        _add_refusals(bucket, single)
        own = [
            one
            for one in errors
            if one.get("Key") == entry["Key"]
            and one.get("VersionId") in {None, "", entry.get("VersionId")}
        ]
        if single.is_refusable:
            exchange.may_refuse((400, 403))
        if own and single.is_refusable:
            refused += own
            continue
        deleted.append(entry)
        if is_accepted and single.required_rule:
            keys = tuple(one["Key"] for one in batch["Objects"])
            expectation = Expectation(("Errors", len(errors), "Key"), keys)
            problem = f"the protected key {entry['Key']!r} has no error"
            exchange.report(single.required_rule, problem, expectation)
    if is_accepted:
        exchange.given = common | {"Delete": batch | {"Objects": deleted}}
        exchange.response.fields["Errors"] = [one for one in errors if one not in refused] or None
    return bool(deleted) or not is_accepted
