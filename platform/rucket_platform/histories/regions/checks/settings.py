"""Guarantees 5 and 6: a region shows the last change to a setting that it has to know."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ABSENT, ENABLED, VERSIONING, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.setting_model import SettingModel


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks every response that reveals the value of a setting."""
    for name, calls in evidence.history.by_item(Kind.GET, Kind.SET).items():
        for call in calls:
            is_read = call.kind is Kind.GET and (call.is_done or call.code in call.refusals)
            is_missing = call.code == "NoSuchEntity" and call.value == ABSENT
            if is_read or is_missing:
                yield from _check_value(evidence.setting(*name), call)
    for (bucket, _), writes in evidence.history.by_item(Kind.WRITE).items():
        for write in writes:
            if write.is_done and not write.version:
                shown = evidence.setting(bucket, VERSIONING).shown(write)
                if all(switch.value == ENABLED for switch in shown):
                    yield Rule.SETTING_OUTDATED.broken_by(*shown, write, detail="no version ID")


def _check_value(setting: SettingModel, call: Call) -> Iterator[Breach]:
    shown = setting.shown(call)
    if all(write.value != call.found for write in shown):
        refused = [
            it
            for it in setting.calls
            if it.is_unavailable and it not in setting.writes and it.value == call.found
            if it.started_s <= call.ended_s
        ]
        rule = Rule.REFUSED_CHANGE_APPLIED if refused else Rule.SETTING_OUTDATED
        yield rule.broken_by(*shown, *refused[-1:], call)
