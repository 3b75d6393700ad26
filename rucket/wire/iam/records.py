"""Helpers that are shared by the IAM operations on groups, roles, policies and providers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.hlc import physical_ms_of
from rucket.service.identity import iam_records
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam.call import pagination_elements
from rucket.wire.iam.declared import check_deletion
from rucket.wire.iam.pages import path_prefix_of
from rucket.wire.iam.subjects import TITLES, authorized_subject

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import Snapshot
    from rucket.state.iam.kinds import RecordType
    from rucket.state.iam.lookups import ResolvedRecord
    from rucket.wire.iam.call import Call, Value


def date_of(hlc: int) -> str:
    """Formats an HLC timestamp as an ISO 8601 date and time."""
    return format_iso8601(physical_ms_of(hlc))


def record_element(found: ResolvedRecord) -> dict[str, Value]:
    """Returns the elements that identify a group or role."""
    title = TITLES[found.type]
    return {
        "Path": found.path,
        f"{title}Name": found.name,
        f"{title}Id": found.record_id,
        "Arn": found.arn,
        "CreateDate": date_of(found.created_hlc),
    }


async def delete_record(record_type: RecordType, call: Call) -> Value:
    """Deletes the record specified in the request."""
    subject = authorized_subject(call, record_type)
    check_deletion(call, subject)
    await iam_records.delete_record(call.context, subject.record)
    return {}


async def list_records(
    record_type: RecordType, element: Callable[[Snapshot, ResolvedRecord], Value], call: Call
) -> Value:
    """Returns a page of the account's groups or roles."""
    prefix, (marker, limit) = path_prefix_of(call), call.page()
    call.authorize(f"{record_type}{prefix}")
    with call.context.index.snapshot() as snapshot:
        page, next_marker = iam_records.list_records(
            snapshot,
            call.requester.account_id,
            record_type,
            after=marker,
            limit=limit,
            predicate=lambda found: found.path.startswith(prefix),
        )
        elements = [element(snapshot, found) for found in page]
    return {f"{TITLES[record_type]}s": elements, **pagination_elements(next_marker)}
