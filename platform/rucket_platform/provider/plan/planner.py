"""Plans, records and carries out the removals of one Pulumi run."""

from __future__ import annotations

import logging
import os
import secrets
import threading
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import PlatformError, ResourceRefused
from rucket_platform.invocation import command
from rucket_platform.provider import erasure
from rucket_platform.provider.engine import stack_state
from rucket_platform.provider.guards.change_check import layouts_of
from rucket_platform.provider.guards.ownership import ADOPT_REGIONS
from rucket_platform.provider.guards.region_layout import DeployedRegion
from rucket_platform.provider.guards.sites import credentials_in_kubernetes
from rucket_platform.provider.plan import storage
from rucket_platform.provider.plan.conversion import (
    Conversion,
    after_earlier_release,
    first_ledger,
    read_conversion,
)
from rucket_platform.provider.plan.copy_backlog import copy_backlog
from rucket_platform.provider.plan.execution import await_delivery, carry_out
from rucket_platform.provider.plan.ledger import (
    USERS,
    Kind,
    RegionLedger,
    combined,
    decode,
    decode_entry,
    encode,
    merged,
)
from rucket_platform.provider.plan.observation import copy_link, read_contents
from rucket_platform.provider.plan.planning import ACCEPT_REVIVED, Plan, make_plan
from rucket_platform.provider.plan.protection import (
    Guard,
    regions_with_contents,
    resource_guards,
    unprotect_advice,
    with_item_guards,
)
from rucket_platform.provider.plan.recording import (
    finished,
    is_recorded,
    with_intent,
    with_replicas,
)
from rucket_platform.provider.plan.situation import Situation
from rucket_platform.provider.properties import packed, unpacked
from rucket_platform.provider.removal.region_removal import lost_regions
from rucket_platform.provider.resource_kind import require_connection
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.provider.plan.ledger import Ledger, Thing
    from rucket_platform.provider.plan.planning import Removal
    from rucket_platform.provider.properties import Properties
    from rucket_platform.substrates.helm_releases import HelmReleases

    KeyIds = Mapping[str, Mapping[str, Sequence[str]]]

# A `ChangeCheck` keeps the state's copy of the ledger. Release 0.7.0 cannot unpack it.
_LEDGER, _EARLIER_LEDGER = "packed_ledger", "ledger"
_RUN_ID: Final = "run_id"
_IS_CONVERTED: Final = "is_converted"

_NOTHING_REMOVED: Final = "No bucket or identity was removed."

_logger = logging.getLogger(__name__)


class Planner:
    """The plan of the running engine. `check` must come first.

    Attributes:
        unconfirmed: The erasures for which the operator's consent is missing.
        declared_data: The deployment's value of `data`, or None if the run declares no deployment.
    """

    def __init__(self, releases: HelmReleases) -> None:
        self._releases = releases
        self._lock = threading.Lock()
        self._layouts: dict[str, RegionLayout] = {}
        self._removed: list[RegionLayout] = []
        self._situation: Situation | None = None
        self._plan = Plan()
        self._copies: list[Ledger] = []
        self._stack = self._run_id = ""
        self._admitted: set[str] = set()
        self._has_recorded = False
        self.conversion = Conversion()
        self.unconfirmed: list[str] = []
        self.declared_data: str | None = None

    @property
    def is_checked(self) -> bool:
        """Whether the run has a plan. A refresh has none."""
        return self._situation is not None

    # --- Before anything changes

    def check(self, old: Properties, inputs: Properties, seed: bytes = b"") -> Properties:
        """Announce the plan for the inputs of a `ChangeCheck`, and return its further inputs.

        Args:
            seed: The engine's random bytes, which repeat only if it applies a saved preview.

        Raises:
            ResourceRefused: The change is unsafe.
        """
        self._layouts = {layout.name: layout for layout in layouts_of(inputs)}
        self._removed = [each for each in layouts_of(old) if each.name not in self._layouts]
        self._stack, self.declared_data = inputs["stack"], inputs["data"]
        self._convert(old)
        declared = {
            name: [decode_entry(entry) for entry in region.get("entries", ())]
            for name, region in inputs["contents"].items()
        }
        situation = Situation(
            {},
            declared,
            any(layout.replicas for layout in self._layouts.values()),
            lost=lost_regions(),
            adopted=frozenset(os.environ.get(ADOPT_REGIONS, "").split()),
            accepted=frozenset(os.environ.get(ACCEPT_REVIVED, "").split()),
            may_erase=erasure.has_consent(),
        )
        ledger = with_item_guards(self._load(old, situation), self.conversion.guards)
        situation = replace(situation, ledger=ledger)
        admins = {}
        if situation.ledger:
            found = {name: self._running(name, inputs["contents"][name]) for name in declared}
            admins = {name: admin for name, admin in found.items() if admin is not None}
        situation, _ = _observed(situation, admins)
        # The sources stop copying when their nodes restart, so their backlogs count only now.
        backlogs = _backlogs(situation, admins)
        situation = replace(situation, ledger=with_replicas(situation), backlogs=backlogs)
        expected = {each.name for each in layouts_of(old) if not self.conversion.is_pending}
        situation, self._plan = self._guarded_plan(situation, expected)
        if self._plan.drops_things:
            self._run_id = seed.hex() or secrets.token_hex()
        self._situation = situation
        for layout in self._removed:
            if titles := self.protected_items(layout.name):
                self._plan.refusals.append(
                    f"Region {layout.name} cannot be removed. {unprotect_advice(titles)}"
                )
        if self._plan.refusals:
            raise ResourceRefused("\n".join([*self._plan.refusals, "Nothing was changed."]))
        for removal in self._plan.removals:
            _logger.warning("Plan: %s", removal)
        for note in (*self._plan.notes, *self._plan.revived):
            _logger.warning("%s", note)
        if not situation.may_erase:
            self.unconfirmed = [*map(str, self._plan.erasures), *self._erased_nodes(old)]
        if self.unconfirmed:
            _logger.warning("To erase data, %s.", erasure.consent_advice("up"))
        return {
            "contents": None,  # No later run reads this large input.
            _LEDGER: packed(encode(situation.ledger)),
            _IS_CONVERTED: not self.conversion.is_pending,
            _RUN_ID: self._run_id,
        }

    def _convert(self, old: Properties) -> None:
        if not old.get(_IS_CONVERTED):
            had_no_ledger = _EARLIER_LEDGER not in old or "stack" in old
            replicated = any(layout.replicas for layout in layouts_of(old))
            self.conversion = read_conversion(
                self._stack, ignores_retention=had_no_ledger and (replicated or not old)
            )

    def _guarded_plan(
        self, situation: Situation, expected: Iterable[str] = ()
    ) -> tuple[Situation, Plan]:
        """Plan with Pulumi's options. Reading them is slow, so this happens only if they matter.

        Args:
            expected: The regions whose `Contents` should be in the state.
        """
        plan = make_plan(situation)
        if not plan.drops_things:
            return situation, plan
        resources = stack_state.read_resources(self._stack)
        saved_ids = {(each.get("inputs") or {}).get(_RUN_ID) for each in resources}
        if self._run_id and self._run_id not in saved_ids:
            raise ResourceRefused(
                "Pulumi has not saved the state of this run, so Rucket cannot check what is "
                f"protected or retained. {_NOTHING_REMOVED} Run `up` without "
                "PULUMI_SKIP_CHECKPOINTS."
            )
        situation = replace(
            situation,
            guards=resource_guards(resources),
            forgotten=frozenset(expected) - regions_with_contents(resources),
        )
        return situation, make_plan(situation)

    def _erased_nodes(self, old: Properties) -> list[str]:
        """Each node also refuses by itself, but only after the other resources have changed."""
        if not old.get("data") == self.declared_data == DataRemoval.DELETE:
            return []
        return [f"erase the data of region {each.name}" for each in self._removed] + [
            f"erase the data of node {node} in region {each.name}"
            for each in layouts_of(old)
            for node in each.nodes
            if each.name in self._layouts and node not in self._layouts[each.name].nodes
        ]

    def protected_items(self, region: str) -> list[str]:
        """Return the titles of the items that had the option `protect` in an earlier release."""
        guards = {} if self._situation is None else self._situation.item_guards.get(region, {})
        return sorted(title for title, guard in guards.items() if guard == Guard.PROTECT)

    def has_recorded_user(self, name: str) -> bool:
        """Whether the ledger may have a user with this name."""
        return self._situation is None or any(
            entry.kind in USERS and entry.name == name
            for part in self._situation.ledger.values()
            for entry in part.entries
        )

    def admit(self, region: str, things: Iterable[Thing]) -> None:
        """Record that the engine will bring a region's `Contents` to these things.

        The engine does not check a resource that it leaves out, and passes the old values of inputs
        whose changes it ignores. No option can therefore contradict the plan.
        """
        situation = self._situation
        if situation is not None and situation.declared_in.get(region, {}).keys() == {*things}:
            self._admitted.add(region)

    def _load(self, old: Properties, situation: Situation) -> Ledger:
        layouts, before = list(self._layouts.values()), layouts_of(old)
        self._copies = storage.read_copies(layouts)
        in_state = old.get(_LEDGER, old.get(_EARLIER_LEDGER))
        ledger = merged([*self._copies, decode(unpacked(in_state))])
        shared = storage.saved_key_ids(layouts) if situation.replicates else None
        saved = {
            layout.name: storage.saved_key_ids([layout]) if shared is None else shared
            for layout in layouts
        }
        if not ledger and before:
            names = {user.lower(): user for users in saved.values() for user in users}
            names |= {
                entry.name.lower(): entry.name
                for entry in situation.declared_anywhere.values()
                if entry.kind is Kind.ACCOUNT and entry.name.lower() not in names
            }
            ledger = self.conversion.completed(first_ledger(before, self._layouts, names))
        elif before and in_state is None:
            ledger = after_earlier_release(ledger, before)
        elif not ledger:
            _report_unknown_users(situation, saved)
        generation = max((part.generation for part in ledger.values()), default=0)
        for name, users in saved.items():
            if users:
                part = ledger.get(name, RegionLedger(generation))
                ledger[name] = storage.with_saved_keys(part, situation.declared[name], users)
        return ledger

    def _running(self, name: str, region: Properties) -> AdminClient | None:
        """Connect to a region as it runs before this `up`, whose keys are not known yet."""
        layout = self._layouts[name]
        with suppress(PlatformError, KeyError):
            if layout.namespace is None:
                return DeployedRegion(layout, self._releases).first_admin()
            endpoint, keys = region["endpoint"], credentials_in_kubernetes(region["chart_secret"])
            pair = keys["access_key_id"], keys["secret_access_key"]
            return AdminClient(Connection(endpoint, layout.s3_region, *pair))
        return None

    def has_work(self, key_ids: KeyIds) -> bool:
        """Whether `finish` may remove or record anything. False during a refresh."""
        if (situation := self._situation) is None:
            return False
        ledger = finished(situation, key_ids)
        has_steps = self._plan.removals or self._plan.revived or self._has_recorded
        if has_steps or not is_recorded(ledger, self._copies):
            return True
        # A restore can have brought deleted keys back to a region that is not running yet.
        return any(part.revoked and name not in situation.contents for name, part in ledger.items())

    # --- Once the nodes run

    def record_intent(self, region: str, connection: Connection) -> None:
        """Record what the run is about to create in a region."""
        with self._lock:
            self.require_admitted([region])
            admins = {region: AdminClient(require_connection(connection))}
            situation, problems = _observed(self._checked(), admins)
            if problems:
                raise ResourceRefused(_not_responding(problems))
            # The region may not have been running when the plan was made.
            if refusals := make_plan(situation, [region]).refusals:
                raise ResourceRefused("\n".join([*refusals, _NOTHING_REMOVED]))
            for entry in situation.declared[region]:
                is_known = entry.thing in situation.recorded(region)
                if entry.thing in situation.contents[region].found and not is_known:
                    _logger.warning("Adopted %s, which region %s already had.", entry, region)
            ledger = with_intent(situation, region)
            storage.write_copies([self._layouts[region]], ledger)
            self._situation = replace(self._checked(), ledger=ledger)
            self._has_recorded = True

    def finish(self, connections: Mapping[str, Connection], key_ids: KeyIds) -> None:
        """Plan again with what the regions have now, carry out the plan, and save the ledger.

        Raises:
            ResourceRefused: A removal has become unsafe, or has failed.
        """
        layouts, checked = list(self._layouts.values()), self._checked()
        self.require_admitted(checked.declared)
        ledger = with_item_guards(merged([checked.ledger, *storage.read_copies(layouts)]), {})
        ready = {name: require_connection(each) for name, each in connections.items()}
        admins = {name: AdminClient(connection) for name, connection in ready.items()}
        situation, problems = _observed(replace(checked, ledger=ledger), admins)
        situation, plan = self._guarded_plan(situation)
        joined = [name for name in situation.contents if situation.is_joined(name)]
        silent = {step.region for step in plan.removals} - situation.contents.keys()
        if silent and not (situation.replicates and joined):
            unknown = "it has no `endpoint`"
            raise ResourceRefused(_not_responding({it: problems.get(it, unknown) for it in silent}))
        if refusals := plan.refusals or self._unannounced_erasures(plan):
            raise ResourceRefused("\n".join([*refusals, _NOTHING_REMOVED]))
        if plan.erasures and not situation.may_erase:
            raise erasure.missing_consent(map(str, plan.erasures))
        kept = {key for users in key_ids.values() for keys in users.values() for key in keys}
        for step in (each for each in plan.removals if each.region not in silent):
            peers = [
                ready[name] for name in joined if step.region in joined and name != step.region
            ]
            carry_out(step, ready[step.region], peers, kept)
        if silent:
            await_delivery(ready[joined[0]], {it: self._layouts[it].s3_region for it in silent})
        storage.write_copies(layouts, finished(situation, key_ids))
        storage.erase_saved_keys(each for each in self._removed if each.replicas)
        if plan.revived:
            raise ResourceRefused("\n".join([*plan.revived, "All other changes were applied."]))

    def require_admitted(self, regions: Iterable[str]) -> None:
        """Refuse a run that leaves out the plan, or changes to the contents of the regions."""
        self._checked()
        if missing := sorted({*regions} - self._admitted):
            raise ResourceRefused(
                f"This run leaves out changes to the contents of region {', '.join(missing)}. "
                f"{_NOTHING_REMOVED} Run `up` without `--target`, `--exclude` or `ignore_changes`."
            )

    def _unannounced_erasures(self, plan: Plan) -> list[str]:
        def place(step: Removal) -> tuple[str, str]:
            # Independent regions can have different buckets with one name.
            return "" if self._checked().replicates else step.region, step.entry.name

        announced = {place(it) for it in self._plan.erasures}
        return [
            f"The plan did not include this step: {step}. Review `{command('preview')}`, and run "
            "`up` again."
            for step in plan.erasures
            if place(step) not in announced
        ]

    def _checked(self) -> Situation:
        if self._situation is None:
            raise ResourceRefused(
                "The deployment's changes were not checked in this run. Run `up` without "
                "`--target` or `--exclude`."
            )
        return self._situation


def _observed(
    situation: Situation, admins: Mapping[str, AdminClient]
) -> tuple[Situation, dict[str, str]]:
    """Add the contents of the regions. Also return why any of them could not be read."""
    contents, problems = {}, {}
    for name, admin in admins.items():
        # It is not known yet whether the region shares its contents.
        recorded = [
            entry
            for region, part in situation.ledger.items()
            for entry in part.entries
            if situation.replicates or entry.is_shared or region == name
        ]
        entries = combined((*recorded, *situation.declared[name], *situation.revoked(name)))
        declared = (
            situation.declared_anywhere if situation.replicates else situation.declared_in[name]
        )
        known = combined(recorded)
        unchanged = {
            key
            for key in declared
            if key not in entries
            or entries[key].settings == (known[key].settings if key in known else ())
        }
        try:
            contents[name] = read_contents(admin, entries.values(), unchanged)
        except PlatformError as error:
            problems[name] = str(error)
    return replace(situation, contents=contents), problems


def _backlogs(situation: Situation, admins: Mapping[str, AdminClient]) -> dict[str, str]:
    """Ask the source of each removed copy what it has not sent."""
    backlogs = {}
    for entry in situation.stopping_copies():
        link = copy_link(entry)
        if {link.source, link.destination} <= situation.contents.keys():
            with suppress(PlatformError):  # The source may have lost the bucket.
                source, destination = admins[link.source], admins[link.destination]
                backlogs[entry.name] = copy_backlog(source, destination, link)
    return backlogs


def _report_unknown_users(situation: Situation, saved: Mapping[str, Mapping[str, object]]) -> None:
    """Saved keys do not show whether an earlier release has left a user in place on purpose."""
    declared = {entry.name for entry in situation.declared_anywhere.values()}
    for user in sorted({name for users in saved.values() for name in users} - declared):
        _logger.warning(
            "An earlier release deployed user %s, which is no longer declared. If the user still "
            "exists, its keys still work. To delete it, declare it for one `up`, and remove it.",
            user,
        )


def _not_responding(problems: Mapping[str, str]) -> str:
    return " ".join(
        f"The buckets and identities of region {name} cannot be read: {problem.rstrip('.')}. Fix "
        "the cause, and run `up` again."
        for name, problem in sorted(problems.items())
    )
