"""Plans every removal and refusal of an `up`. No I/O."""

from __future__ import annotations

import json
import shlex
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.provider.plan.ledger import USERS, Kind, OnRemoval
from rucket_platform.provider.plan.protection import Guard, unprotect_advice

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket_platform.provider.plan.ledger import Entry
    from rucket_platform.provider.plan.situation import Found, Situation

ACCEPT_REVIVED: Final = "RUCKET_ACCEPT_REVIVED"
"""The variable that names removed things which somebody has created again on purpose."""

_IAM_KEYS_MAX: Final = 2
_FIELDS: Final = {
    Kind.BUCKET: "buckets",
    Kind.USER: "users",
    Kind.ACCOUNT: "users",
    Kind.GROUP: "groups",
    Kind.ROLE: "roles",
    Kind.POLICY: "policies",
    Kind.OIDC_PROVIDER: "oidc_providers",
}


class Action(Enum):
    """What a removal does to its entry."""

    RESET_SETTINGS = auto()
    REVOKE_KEYS = auto()
    DELETE = auto()
    ERASE = auto()


@dataclass(frozen=True, slots=True)
class Removal:
    """One step of a plan.

    Attributes:
        parts: The settings or the IDs of the keys that the step removes.
        detail: What the server reports about a bucket.
    """

    action: Action
    region: str
    entry: Entry
    parts: tuple[str, ...] = ()
    detail: str = ""

    def __str__(self) -> str:
        subject, parts = f"{self.entry} in region {self.region}", ", ".join(self.parts)
        match self.action:
            case Action.RESET_SETTINGS:
                return f"remove {parts} from {subject}"
            case Action.REVOKE_KEYS:
                return f"delete {_keys(self.parts)} of {subject}"
            case Action.ERASE:
                return f"erase {subject} ({self.detail})"
            case Action.DELETE:
                detail = _keys(self.parts) if self.parts else self.detail
                return f"delete {subject}" + (f" ({detail})" if detail else "")


@dataclass(slots=True)
class Plan:
    """What an `up` removes. If there is any refusal, it must change nothing.

    Attributes:
        notes: What stays on the servers, although the stack does not manage it.
        revived: Removed grants that exist again. The `up` does its work, and then fails.
    """

    removals: list[Removal] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    revived: list[str] = field(default_factory=list)

    @property
    def erasures(self) -> list[Removal]:
        """The steps that need the operator's consent."""
        return [step for step in self.removals if step.action is Action.ERASE]

    @property
    def drops_things(self) -> bool:
        """Whether an option of Pulumi could change the plan."""
        actions = {step.action for step in self.removals}
        return bool(self.refusals or actions & {Action.DELETE, Action.ERASE})


def make_plan(situation: Situation, regions: Iterable[str] | None = None) -> Plan:
    """Compare the ledger with the declarations and the contents, by default in all regions."""
    plan = Plan()
    for region in situation.declared if regions is None else regions:
        _RegionPlanner(situation, region, plan).run()
    for key in situation.stopping_copies():
        _check_stopping_copy(situation, key, plan)
    # A bucket that was empty a moment ago is the most likely step to fail, so it comes first. An
    # erasure comes last, when the removed users can no longer write.
    plan.removals.sort(
        key=lambda step: (
            (step.action, step.entry.kind) != (Action.DELETE, Kind.BUCKET),
            step.action.value,
            list(Kind).index(step.entry.kind),
        )
    )
    texts = (plan.refusals, plan.notes, plan.revived)
    return Plan(plan.removals, *([*dict.fromkeys(each)] for each in texts))


def foreign_keys(entry: Entry, existing: Iterable[str]) -> tuple[str, ...]:
    """Return those of a user's keys that the stack has not created."""
    pending = entry.foreign_key_ids
    return tuple(
        key for key in existing if key not in entry.key_ids and (pending is None or key in pending)
    )


class _RegionPlanner:
    def __init__(self, situation: Situation, region: str, plan: Plan) -> None:
        self._situation, self._region, self._plan = situation, region, plan
        self._recorded = situation.recorded(region)
        self._contents = situation.contents.get(region)
        self._replicas: list[Entry] = []
        # Replicating regions would otherwise repeat each message.
        self._where = "" if situation.replicates else f" in region {region}"

    def run(self) -> None:
        for entry in self._recorded.values():
            found = self._find(entry)
            if self._contents is not None and found is None:
                continue
            if (declaration := self._situation.declaration(self._region, entry)) is None:
                self._remove(entry, found)
            else:
                self._keep(entry, declaration, found)
        if self._replicas:
            self._plan.notes.append(
                f"Region {self._region} still has replicas of "
                f"{', '.join(map(str, self._replicas))}. Changes to their permissions no longer "
                "reach that region. Declare them there too, or delete them there."
            )
        for entry in self._situation.revoked(self._region):
            if (found := self._find(entry)) and entry.kind in USERS:
                self._revoke(entry, [key for key in entry.key_ids if key in found.key_ids])
            elif found:
                self._report_revived(entry, found)
        # Before the first record, an existing bucket may be the stack's own copy.
        if self._situation.generation and self._region in self._situation.ledger:
            self._check_new_copies()

    def _find(self, entry: Entry) -> Found | None:
        return None if self._contents is None else self._contents.found.get(entry.thing)

    def _add(self, action: Action, entry: Entry, parts: Iterable[str] = (), text: str = "") -> None:
        self._plan.removals.append(Removal(action, self._region, entry, tuple(parts), text))

    def _revoke(self, user: Entry, key_ids: Collection[str]) -> None:
        if key_ids:
            self._add(Action.REVOKE_KEYS, user, key_ids)

    def _report_revived(self, entry: Entry, found: Found) -> None:
        """Unlike a key, an identity or a setting may have been created again on purpose."""
        known = (self._recorded.get(entry.thing), self._situation.declaration(self._region, entry))
        managed = {name for each in known if each is not None for name in each.settings}
        settings = [it for it in entry.settings if it in found.declaration and it not in managed]
        if settings or not (entry.kind is Kind.BUCKET or any(known)):
            state = f"has {' and '.join(settings)}" if settings else "exists"
            self._plan.revived.append(
                f"{_sentence(entry)}{self._where} {state}, although an earlier `up` removed that. "
                "If a restore has brought it back, remove it by hand. Otherwise, declare it, or "
                f"run `up` once with {ACCEPT_REVIVED}={shlex.quote(entry.name)}."
            )

    # --- Things that are still declared

    def _keep(self, entry: Entry, declaration: Entry, found: Found | None) -> None:
        if dropped := [name for name in entry.settings if name not in declaration.settings]:
            self._add(Action.RESET_SETTINGS, entry, dropped)
        is_own = entry.thing in self._situation.declared_in[self._region]
        is_replica = not (is_own or self._situation.replicates)
        if is_replica and entry.kind not in (Kind.BUCKET, Kind.ACCOUNT):
            self._replicas.append(entry)
        if is_replica and entry.kind is Kind.BUCKET:
            self._plan.notes.append(
                f"Region {self._region} keeps its replica of {entry}, which the stack no longer "
                "manages there."
            )
        if entry.kind not in USERS:
            return
        existing = entry.key_ids if found is None else found.key_ids
        foreign = foreign_keys(entry, existing)
        own = [key for key in entry.key_ids if key in existing]
        # A key that this `up` has added displaces no other key, because no preview could show that.
        surplus = own[: max(0, len(own) - declaration.key_count)]
        if entry.foreign_key_ids is None or declaration.key_count != entry.key_count:
            self._revoke(entry, surplus)
        elif surplus:
            # If the new key was never saved, the user's resource deletes it instead.
            self._refuse_unfinished_rotation(entry, surplus, own[entry.key_count :])
        if not foreign:
            return
        subject = f"{_sentence(entry)}{self._where} has {_keys(foreign)}"
        is_full = entry.kind is Kind.USER and declaration.key_count + len(foreign) > _IAM_KEYS_MAX
        if is_full and len(existing) - len(foreign) < declaration.key_count:
            self._plan.refusals.append(
                f"{subject}, which the stack did not create, so there is no room for another key. "
                f"Lower `access_keys`, or run: {_key_commands(entry, foreign)}"
            )
        else:
            self._plan.notes.append(f"{subject}, which the stack does not manage.")

    def _refuse_unfinished_rotation(self, user: Entry, old: list[str], new: list[str]) -> None:
        """Only the operator knows which of the keys the clients use."""
        self._plan.refusals.append(
            f"{_sentence(user)}{self._where} has {_keys(new)} from an `up` that did not finish, so "
            f"this `up` would delete {_keys(old)}. To rotate, first finish an `up` with the higher "
            f"`access_keys`. To undo the rotation, run: {_key_commands(user, new)}"
        )

    def _check_new_copies(self) -> None:
        for entry in self._situation.declared[self._region]:
            found = self._find(entry)
            is_foreign = entry.thing not in self._recorded and found and found.has_versions
            if entry.inherits_erasure and is_foreign:
                self._plan.refusals.append(
                    f"Region {self._region} already has objects in a bucket named {entry.name}. "
                    "As a copy, that bucket would inherit `lifecycle` or `force_destroy`, which "
                    f"could erase them. Declare the bucket in region {self._region} with the "
                    "settings that it should have there."
                )

    # --- Things that are no longer declared

    def _remove(self, entry: Entry, found: Found | None) -> None:
        situation = self._situation
        is_unfinished = entry.is_new and (found is None or found.has_versions)
        if entry.kind is Kind.BUCKET and (entry.on_removal is OnRemoval.KEEP or is_unfinished):
            if entry.is_new and entry.settings:
                self._add(Action.RESET_SETTINGS, entry, entry.settings)
            self._plan.notes.append(
                f"{_sentence(entry)}{self._where} keeps its objects, and the stack no longer "
                "manages it."
            )
        elif (guard := situation.guard(self._region, entry)) is not None:
            self._obey(guard, entry)
        elif self._region in situation.forgotten and not entry.is_new:
            self._plan.refusals.append(
                f"{_sentence(entry)}{self._where} is no longer declared, but the stack's state has "
                f"lost the contents of region {self._region}. Declare it again, and finish an "
                "`up`. Then remove it, or set `retain_on_delete` to keep it."
            )
        elif entry.kind is Kind.COPY_KEY:
            self._add(Action.DELETE, entry)
        elif (
            entry.origins
            and not entry.is_new
            and situation.declared.keys().isdisjoint(entry.origins)
        ):
            origins = f"region{'s' * (len(entry.origins) > 1)} {' and '.join(entry.origins)}"
            self._refuse_orphan(entry, found, f"only the removed {origins} declared it")
        elif self._region in situation.adopted:
            self._refuse_orphan(entry, found, "only the adopted deployment declared it")
        elif entry.kind is Kind.BUCKET:
            self._remove_bucket(entry, found)
        else:
            self._remove_identity(entry, found)

    def _obey(self, guard: Guard, entry: Entry) -> None:
        subject = f"{_sentence(entry)}{self._where}"
        if guard is Guard.RETAIN:
            self._plan.notes.append(
                f"{subject} stays on the servers because of `retain_on_delete`, and the stack no "
                "longer manages it."
            )
            return
        advice = "To remove it, first finish an `up` without Pulumi's option `protect`."
        if any(str(entry) in titles for titles in self._situation.item_guards.values()):
            advice = unprotect_advice([str(entry)])
        self._plan.refusals.append(f"{subject} is protected, so declare it again. {advice}")

    def _refuse_orphan(self, entry: Entry, found: Found | None, reason: str) -> None:
        if found is None and self._is_seen_elsewhere():
            return
        fields: dict[str, Any] = {"url" if entry.kind is Kind.OIDC_PROVIDER else "name": entry.name}
        if entry.kind is Kind.USER:
            fields["iam"] = True
        if entry.kind in USERS:
            fields["access_keys"] = max(entry.key_count, len(entry.key_ids))
        advice = "" if found else " with its previous settings"
        target = "a remaining region" if self._situation.replicates else f"region {self._region}"
        self._plan.refusals.append(
            f"{_sentence(entry)}{self._where} has lost its declaration, because {reason}. To "
            f"keep it, add these lines to {target}{advice}. To delete it, remove the lines again "
            f"after that `up`.\n    {_FIELDS[entry.kind]}:\n      - "
            + json.dumps({**fields, **(found.declaration if found else {})}, ensure_ascii=False)
        )

    def _is_seen_elsewhere(self) -> bool:
        """Whether another region can report the contents that this region shares."""
        situation = self._situation
        return situation.replicates and any(map(situation.is_joined, situation.declared))

    def _remove_bucket(self, entry: Entry, found: Found | None) -> None:
        situation = self._situation
        # The declaration has moved to an independent region, and protects the objects there.
        is_protected = entry.thing in situation.declared_anywhere and all(
            each[entry.thing].on_removal is not OnRemoval.ERASE
            for each in situation.declared_in.values()
            if entry.thing in each
        )
        size = "size unknown, because the region serves no requests"
        if found is not None:
            size = f"{found.version_count:,} versions, {found.size_bytes:,} bytes"
        may_erase = entry.on_removal is OnRemoval.ERASE and situation.may_erase
        if found is not None and not found.has_versions and not may_erase:
            self._add(Action.DELETE, entry, text="empty")
        elif entry.on_removal is OnRemoval.ERASE and not is_protected:
            self._add(Action.ERASE, entry, text=size)
        elif found is not None and found.has_versions:
            self._plan.refusals.append(
                f"In region {self._region}, {entry} is not empty ({size}). To keep the bucket, "
                "declare it again. To erase it, declare it with `force_destroy: true`, run `up`, "
                "and then remove it."
            )
        elif found is not None or self._region in situation.lost or self._is_seen_elsewhere():
            self._add(Action.DELETE, entry, text="empty" if found else "if it is empty")
        else:
            self._plan.refusals.append(
                f"Region {self._region} serves no requests, so Rucket cannot check whether {entry} "
                "is empty. Declare the bucket again, run `up`, and then remove it."
            )

    def _remove_identity(self, entry: Entry, found: Found | None) -> None:
        subject = f"{_sentence(entry)}{self._where} cannot be deleted, because"
        key_ids = entry.key_ids if found is None else found.key_ids
        users = [] if found is None else [each for each in found.users if self._stays(each, entry)]
        if foreign := foreign_keys(entry, key_ids):
            self._plan.refusals.append(
                f"{subject} the stack did not create its {_keys(foreign)}. Declare the user "
                f"again, or run: {_key_commands(entry, foreign)}"
            )
        elif users and entry.kind is Kind.ACCOUNT:
            self._plan.refusals.append(
                f"{subject} it owns {_names(users)}. Declare the user again, delete what it owns, "
                "or transfer that with `rucket admin bucket give`."
            )
        elif users:
            self._plan.refusals.append(
                f"{subject} it is still in use outside the stack, by {_names(users)}. Declare the "
                "policy again, or remove those attachments and permissions boundaries."
            )
        else:
            self._add(Action.DELETE, entry, key_ids)

    def _stays(self, user: tuple[Kind, str], removed: Entry) -> bool:
        """Whether something will still depend on a removed account or policy."""
        if removed.kind is Kind.ACCOUNT or (entry := self._recorded.get(user)) is None:
            return True
        declaration = self._situation.declaration(self._region, entry)
        if declaration is None or entry.kind is not Kind.USER:
            return False
        return {"policies", "boundary"}.isdisjoint((*entry.settings, *declaration.settings))


def _check_stopping_copy(situation: Situation, key: Entry, plan: Plan) -> None:
    """A backlog that is unknown prevents only the erasure of the source."""
    bucket, source, destination = key.name.split("/")
    backlog = situation.backlogs.get(key.name)
    if backlog == "" or source in situation.lost or source not in situation.declared:
        return
    erasures = ((it.region, it.entry.name) for it in plan.removals if it.action is Action.ERASE)
    if backlog:
        plan.refusals.append(
            f"Region {source} has not finished copying bucket {bucket} to region {destination}: "
            f"{backlog}. Run `up` again when `rucket admin replication status {bucket}` shows no "
            f"backlog in region {source}. If the copying has already stopped, declare the copy "
            "again first."
        )
    elif (source, bucket) in erasures:
        plan.refusals.append(
            f"Bucket {bucket} would be erased in region {source}, but Rucket cannot check whether "
            f"its copy in region {destination} is complete. Both regions must serve requests. "
            "Declare the bucket and its copy again, run `up`, and then repeat the edit."
        )
    else:
        plan.notes.append(
            f"The copy of bucket {bucket} in region {destination} may lack objects from region "
            f"{source}, because its backlog cannot be checked."
        )


def _sentence(entry: Entry) -> str:
    return str(entry)[0].upper() + str(entry)[1:]


def _keys(key_ids: Collection[str]) -> str:
    return f"access key{'s' * (len(key_ids) > 1)} {', '.join(key_ids)}"


def _names(things: Iterable[tuple[Kind, str]]) -> str:
    return ", ".join(f"{kind} {name}" for kind, name in things)


def _key_commands(user: Entry, key_ids: Iterable[str]) -> str:
    name = shlex.quote(user.name)
    command = f"rucket admin access-key delete {name}"
    if user.kind is Kind.USER:
        command = f"aws iam delete-access-key --user-name {name} --access-key-id"
    return " && ".join(f"{command} {shlex.quote(key)}" for key in key_ids)
