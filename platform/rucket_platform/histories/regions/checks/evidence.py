"""Arranges a history for the rules."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import takewhile
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.calls import Kind
from rucket_platform.histories.regions.checks.key_model import KeyModel
from rucket_platform.histories.regions.checks.setting_model import SettingModel
from rucket_platform.histories.regions.order import Order

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call, Entry, RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule

_KEY_KINDS = (
    *(Kind.WRITE, Kind.COPY, Kind.DELETE, Kind.DELETE_VERSION, Kind.RESTORE),
    *(Kind.SET_ATTRIBUTE, Kind.READ, Kind.READ_ATTRIBUTE, Kind.PROBE),
)


@dataclass(frozen=True, slots=True)
class ConflictReport:
    """The conflicts that all regions together listed at one time after they had caught up."""

    calls: list[Call]

    @property
    def entries(self) -> list[Entry]:
        """The entries of all regions."""
        return [entry for call in self.calls for entry in call.entries]


class Evidence:
    """A history with a model of each key and each setting.

    Attributes:
        keys: The models by bucket and key. A model ends when a conflict of its key is restored,
            because the restored version repeats an earlier value.
        settings: The models by subject and setting.
    """

    def __init__(self, history: RegionHistory, schedule: Schedule) -> None:
        self.history = history
        self.schedule = schedule
        self.order = order = Order(history, schedule)
        self.keys = {
            name: KeyModel(
                list(takewhile(lambda call: call.kind is not Kind.RESTORE, calls)), order
            )
            for name, calls in history.by_item(*_KEY_KINDS).items()
        }
        self.settings = {
            name: SettingModel(calls, order) for name, calls in history.by_item(Kind.SET).items()
        }
        listings: dict[float | None, list[Call]] = {}
        for call in history.of_kind(Kind.LIST_CONFLICTS):
            if call.is_done:
                listings.setdefault(order.quiet_since_s(call), []).append(call)
        self._reports = {
            since_s: ConflictReport(calls)
            for since_s, calls in listings.items()
            if since_s is not None and {call.region for call in calls} == set(schedule.regions)
        }

    @property
    def reports(self) -> list[ConflictReport]:
        """All complete reports of the conflicts."""
        return list(self._reports.values())

    def report_at(self, query: Call) -> ConflictReport | None:
        """Returns the conflicts at the time of a query, if the regions were at rest."""
        since_s = self.order.quiet_since_s(query)
        return None if since_s is None else self._reports.get(since_s)

    def setting(self, subject: str, item: str) -> SettingModel:
        """Returns the model of a setting, even if no request has changed that setting."""
        return self.settings.get((subject, item)) or SettingModel([], self.order)

    def source_of(self, call: Call) -> KeyModel:
        """Returns the model of the key that a request reads. Only a copy can read another key."""
        return self.keys.get((call.subject, call.source or call.item)) or KeyModel([], self.order)

    def names_of(self, change: Call) -> set[str]:
        """Returns the buckets and identities that a change concerns."""
        aliases = self.history.aliases.get((change.subject, change.item), ())
        return {change.subject, change.parent, *aliases} - {""}

    def concerns(self, entry: Entry, subject: str, item: str) -> bool:
        """Whether a listed conflict may be about a setting. Stores name settings differently."""
        names = (subject, *self.history.aliases.get((subject, item), ()))
        return bool(entry.reason) and entry.subject.rpartition("/")[2] in names
