"""Guarantees 5 and 6 for bucket names that clients create and delete in several regions."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import (
    ACL,
    BLOCK,
    DENYING,
    EXPIRING,
    LIFECYCLE,
    POLICY,
    PRIVATE,
    PUBLIC,
    QUERIES,
    Kind,
)
from rucket_platform.histories.regions.checks.name_model import NameModel

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks each contested name. Clients never write the same key twice under such a name."""
    history = evidence.history
    for name in sorted(history.contested_names):
        calls = [call for call in history.calls if history.contested_name(call.subject) == name]
        model = NameModel(calls, evidence.order)
        yield from _check_existence(model)
        yield from _check_settings(model)
        for write in model.of_kind(Kind.WRITE):
            yield from _check_bucket_deletions(model, write)
            yield from _check_listings(evidence, model, write)
            for probe in model.of_kind(Kind.PROBE):
                if any(entry.item == write.item for entry in probe.entries):
                    yield from _check_grant(model, write, probe, ACL)
                elif probe.found == write.value and write.attributes.get(ACL) == PUBLIC:
                    yield from _check_guards(model, write, probe)
                elif probe.found == write.value:
                    yield from _check_grant(model, write, probe, POLICY)
        yield from _check_suspensions(evidence, model, name)


def _check_existence(model: NameModel) -> Iterator[Breach]:
    """Until the first fault or race, all regions must behave like a single store."""
    changes = [call for call in model.calls if call.kind not in QUERIES]
    last: Call | None = None
    for call, following in zip(changes, [*changes[1:], None], strict=False):
        overlaps = following is not None and following.started_s < call.ended_s
        if overlaps or call.is_unknown or not model.order.is_healthy(call):
            return
        exists = last is not None and last.kind is Kind.CREATE_BUCKET
        if call.kind is Kind.CREATE_BUCKET:
            is_right = call.is_done != exists or (
                last is not None and last.actor == call.actor and exists
            )
        else:
            is_right = (call.code == "NoSuchBucket") != exists
        if not is_right:
            yield Rule.BUCKET_OUTDATED.broken_by(*filter(None, [last]), call)
            return
        if call.is_done and call.kind in {Kind.CREATE_BUCKET, Kind.DELETE_BUCKET}:
            last = call


def _check_settings(model: NameModel) -> Iterator[Breach]:
    for query in model.of_kind(Kind.GET):
        if not query.found:
            continue
        replacements = {
            setting: model.replacement(setting, [query.region], query.started_s)
            for setting in model.settings(query.item, query.actor)
            if setting.value == query.found and setting.started_s <= query.ended_s
        }
        if all(it is not None and not it.value for it in replacements.values()):
            deletions = filter(None, replacements.values())
            yield Rule.SETTING_RETURNS.broken_by(*replacements, *deletions, query)


def _check_bucket_deletions(model: NameModel, write: Call) -> Iterator[Breach]:
    for deletion in model.of_kind(Kind.DELETE_BUCKET, write.actor):
        if (
            write.is_done
            and deletion.is_done
            and write.ended_s <= deletion.started_s
            and not model.order.possible_absences(deletion, write.region)
            and model.is_same_bucket(write, deletion)
            and not model.deletions(write, deletion.ended_s)
            and not _may_expire(model, write, write.started_s, deletion.ended_s)
        ):
            yield Rule.FULL_BUCKET_DELETED.broken_by(write, deletion)
            return


def _check_listings(evidence: Evidence, model: NameModel, write: Call) -> Iterator[Breach]:
    """Checks that an object stays with its owner until a request or a rule removes it."""
    order = model.order
    sightings = [
        listing
        for listing in model.of_kind(Kind.LIST_VERSIONS)
        if any(entry.item == write.item for entry in listing.entries)
    ]
    for listing in sightings:
        if listing.actor != write.actor and _is_own_bucket(model, listing):
            yield Rule.FOREIGN_OWNER.broken_by(write, listing)
        for deletion in model.deletions(write, listing.started_s):
            is_binding = deletion.is_done and order.precedes(write, deletion)
            if (
                is_binding
                and order.saw(listing, deletion)
                and model.is_same_bucket(write, deletion)
            ):
                yield Rule.OUTDATED_OBJECT.broken_by(write, deletion, listing)
    for survey in model.of_kind(Kind.LIST_BUCKETS, write.actor):
        since_s, report = order.quiet_since_s(survey), evidence.report_at(survey)
        if since_s is None or report is None or not write.is_done or write.ended_s > since_s:
            continue
        is_incomplete = any(
            call.is_unknown and order.quiet_since_s(call) == since_s for call in model.calls
        )
        is_listed = any(order.quiet_since_s(listing) == since_s for listing in sightings)
        is_hidden = any((it.item, it.etag) == (write.item, write.etag) for it in report.entries)
        if is_incomplete or is_listed or is_hidden or model.deletions(write, since_s):
            continue
        last = [write, *(listing for listing in sightings if listing.ended_s < since_s)][-1]
        if not _may_expire(model, write, last.started_s, survey.ended_s):
            rules = model.settings(LIFECYCLE, write.actor)
            yield Rule.OBJECT_ERASED.broken_by(write, *rules[-3:], last, survey)
        return


def _is_own_bucket(model: NameModel, listing: Call) -> bool:
    """Whether a client owns the bucket that it lists. A public ACL also admits other clients."""
    since_s = model.order.quiet_since_s(listing)
    return since_s is not None and any(
        entry.subject == listing.subject
        for survey in model.of_kind(Kind.LIST_BUCKETS, listing.actor)
        if model.order.quiet_since_s(survey) == since_s
        for entry in survey.entries
    )


def _may_expire(model: NameModel, write: Call, from_s: float, until_s: float) -> bool:
    """Whether a rule of an object's own bucket may have been in force anywhere during a period."""
    return any(
        rule.value == EXPIRING
        and rule.started_s <= until_s
        and model.may_cover(rule, write)
        and model.replacement(rule, model.order.schedule.regions, from_s) is None
        for rule in model.settings(LIFECYCLE, write.actor)
    )


def _check_grant(model: NameModel, write: Call, probe: Call, item: str) -> Iterator[Breach]:
    """Checks that a public setting of the object's own bucket explains a probe's success."""
    grants = [
        call
        for call in model.of_kind(Kind.SET)
        if (call.item, call.value) == (item, PUBLIC) and call.started_s <= probe.ended_s
    ]
    own = [grant for grant in grants if model.may_cover(grant, write)]
    replacements = [model.replacement(grant, [probe.region], probe.started_s) for grant in own]
    if not own:
        creations = [it for call in (write, *grants[-1:]) for it in model.buckets(call)]
        yield Rule.FOREIGN_GRANT.broken_by(*creations, write, *grants[-1:], probe)
    elif all(replacements):
        is_settled = model.order.quiet_since_s(probe) is not None
        rule = Rule.RESTRICTION_LOST if is_settled else Rule.RESTRICTION_IGNORED
        yield rule.broken_by(write, own[-1], *filter(None, replacements[-1:]), probe)


def _check_guards(model: NameModel, write: Call, probe: Call) -> Iterator[Breach]:
    """Checks the read of an object with a public ACL, which a Deny or a block must prevent."""
    order = model.order
    for item in (POLICY, BLOCK):
        settings = model.settings(item, write.actor)
        guards = [it for it in settings if it.value == DENYING or (item == BLOCK and it.value)]
        # A setting of another bucket with the same name must not lift the guard.
        rivals = [it for it in settings if it not in guards and model.may_cover(it, write)]
        for guard in guards:
            if (
                guard.is_done
                and order.saw(probe, guard)
                and model.is_same_bucket(guard, write)
                and all(order.saw(guard, it) or it.started_s > probe.ended_s for it in rivals)
            ):
                is_settled = order.quiet_since_s(probe) is not None
                rule = Rule.DENY_LOST if is_settled else Rule.RESTRICTION_IGNORED
                yield rule.broken_by(write, guard, probe)
                return


def _check_suspensions(evidence: Evidence, model: NameModel, name: str) -> Iterator[Breach]:
    """Checks that a public policy works, unless a conflict of its bucket is listed."""
    order = model.order
    for query in model.of_kind(Kind.GET):
        report = evidence.report_at(query)
        if report is None or (query.subject, query.item, query.found) != (name, POLICY, PUBLIC):
            continue
        is_listed = any(entry.reason and entry.subject == name for entry in report.entries)
        if is_listed or model.settings(BLOCK, query.actor):
            continue
        for probe in model.calls:
            if (
                (probe.kind, probe.subject, probe.status)
                == (Kind.PROBE, name, HTTPStatus.FORBIDDEN)
                and probe.item.startswith(PRIVATE)
                and order.quiet_since_s(probe) == order.quiet_since_s(query)
            ):
                yield Rule.GRANT_IGNORED.broken_by(query, probe)
                return
