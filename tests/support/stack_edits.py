"""Applies seeded edits and accidents to a stack, and checks what its users may rely on.

1. An object stays readable, unless its own bucket was deliberately erased or its region given up.
2. The key of a user who is still declared keeps working, unless it was rotated.
3. After a successful `up`, removed users and grants work in no region.
4. `preview` predicts every refusal and deletion. A refused `up` changes nothing.
5. Reverting a failed edit succeeds without variables, and a second `up` changes nothing.
6. An `up` with one of Pulumi's protective options, or without consent, loses no object or key.

The expectations come from the stack files alone. `World` is either Pulumi with real servers, or the
plan with servers in memory.
"""

from copy import deepcopy
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

_ALLOW = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
_BUCKETS, _USERS = ("photos", "reports", "scratch"), ("app", "batch", "partner")
PARTIAL_RUNS = ("target", "target_variable", "exclude", "exclude_variable", "ignore_changes")
OPTIONS = (*PARTIAL_RUNS, "state_delete", "protect", "retainOnDelete", "no_consent")
_EMPTY_BUCKET, _ACCOUNT = "scratch", "partner"


@dataclass
class Outcome:
    text: str
    is_done: bool = True
    is_unchanged: bool = False


class World(Protocol):
    """Where a stack runs. A key is a dict with `access_key_id`."""

    regions: tuple[str, ...]
    accidents: tuple[str, ...]
    """The methods of `Editor` that this world supports, besides the edits."""

    def run(
        self, command, topology, variables, *, is_interrupted=False, option=None
    ) -> Outcome: ...
    def down(self, *, is_partial) -> None: ...
    def save_state(self) -> None: ...
    def restore_state(self) -> None: ...
    def lose_state(self) -> None: ...
    def lose_disk(self, region) -> None: ...
    def put(self, region, bucket, key, replicas) -> None: ...
    def has(self, region, bucket, key) -> bool: ...
    def keys(self, region, user) -> list[dict]: ...
    def add_key(self, region, user) -> dict: ...
    def accepts(self, region, key) -> bool: ...
    def is_public(self, region, bucket) -> bool: ...


@dataclass
class Spec:
    """A stack file. Each bucket or user has an `origin`, and `others` that store it too."""

    regions: list[str]
    replicate: bool
    buckets: dict[str, dict] = field(default_factory=dict)
    users: dict[str, dict] = field(default_factory=dict)

    def holders(self, thing):
        if thing is None:
            return []
        return self.regions if self.replicate else [thing["origin"], *thing["others"]]

    def topology(self):
        regions = {name: {"name": name, "buckets": [], "users": []} for name in self.regions}
        for name, bucket in self.buckets.items():
            fields = {"name": name, "force_destroy": bucket["force"]}
            if bucket["public"]:
                grant = {**_ALLOW, "Principal": "*", "Action": "s3:GetObject"}
                fields["policy"] = _policy({**grant, "Resource": f"arn:aws:s3:::{name}/*"})
            if bucket["others"]:
                fields["copies"] = {"regions": bucket["others"]}
            regions[bucket["origin"]]["buckets"].append(fields)
        for name, user in self.users.items():
            fields = {"name": name, "access_keys": user["keys"]}
            fields |= {} if name == _ACCOUNT else {"policy": _policy(_ALLOW)}
            fields |= {"regions": user["others"]} if user["others"] else {}
            regions[user["origin"]]["users"].append(fields)
        return {"replicate": self.replicate, "regions": list(regions.values())}


def _policy(statement):
    return {"Version": "2012-10-17", "Statement": [statement]}


class Editor:
    """An operator who edits a stack. `log` explains a failure."""

    def __init__(self, world, seed, *, replicate=None):
        self._world, self._random, self.log = world, Random(seed), []
        regions = list(world.regions[:2])
        if replicate is None:
            replicate = len(regions) > 1 and self._random.random() < 0.5
        self._applied = Spec(regions, replicate)
        self._objects = set()  # (region, bucket, key)
        self._keys = {}  # (region, user) -> the keys that the stack reports
        self._manual_keys = {}  # (region, user) -> a key that the stack did not create
        self._dead_keys = []
        self._replicas = set()  # (region, bucket), which left the stack when replication ended
        self._is_running = self._has_saved_state = False
        self._variables, self._lost = {}, set()

    def start(self):
        first = deepcopy(self._applied)
        for _ in range(2):
            self._add_bucket(first)
            self._add_user(first)
        self._apply(first)

    def step(self, accident=None, edits=None):
        """Apply an accident and one or two edits. Both are random unless they are given.

        An accident from `OPTIONS` selects the option that the accident `option` would choose.
        """
        if edits is None:
            if self._random.random() < 0.5:
                accident = self._random.choice(self._world.accidents)
            edits = self._random.choices(_EDITS, k=self._random.choice((1, 1, 2)))
        spec = deepcopy(self._applied)
        self.log.append(f"accident: {accident}, edits: {edits}")
        if accident in OPTIONS:
            self._option(spec, accident)
        elif accident not in (None, "interrupt"):
            getattr(self, f"_{accident}")(spec)
        if accident in OPTIONS and not edits:
            return  # The option's own revert has run all checks.
        for name in edits:
            getattr(self, f"_{name}")(spec)
        if accident == "interrupt":
            self._interrupt(spec)
        else:
            self._apply(spec)

    # --- Edits

    def _pick(self, things):
        return self._random.choice(sorted(things)) if things else None

    def _place(self, spec):
        origin = self._random.choice(spec.regions)
        others = [name for name in spec.regions if name != origin and self._random.random() < 0.6]
        return {"origin": origin, "others": [] if spec.replicate else others}

    def _add_bucket(self, spec):
        if name := self._pick({*_BUCKETS} - {*spec.buckets}):
            flags = {flag: self._random.random() < 0.5 for flag in ("force", "public")}
            spec.buckets[name] = self._place(spec) | flags

    def _add_user(self, spec):
        if name := self._pick({*_USERS} - {*spec.users}):
            spec.users[name] = self._place(spec) | {"keys": 1}

    def _remove_bucket(self, spec):
        spec.buckets.pop(self._pick(spec.buckets), None)

    def _remove_user(self, spec):
        spec.users.pop(self._pick(spec.users), None)

    def _rename_bucket(self, spec):
        if (old := self._pick(spec.buckets)) and (new := self._pick({*_BUCKETS} - {*spec.buckets})):
            spec.buckets[new] = spec.buckets.pop(old)

    def _rename_user(self, spec):
        if (old := self._pick(spec.users)) and (new := self._pick({*_USERS} - {*spec.users})):
            spec.users[new] = spec.users.pop(old)

    def _move_bucket(self, spec):
        if name := self._pick(spec.buckets):
            spec.buckets[name] |= self._place(spec)

    def _move_user(self, spec):
        if name := self._pick(spec.users):
            spec.users[name] |= self._place(spec)

    def _toggle_force(self, spec):
        if name := self._pick(spec.buckets):
            spec.buckets[name]["force"] ^= True

    def _make_private(self, spec):
        for bucket in spec.buckets.values():
            bucket["public"] = False

    def _rotate(self, spec):
        if name := self._pick(spec.users):
            spec.users[name]["keys"] = 3 - spec.users[name]["keys"]

    def _change_regions(self, spec):
        if "lose_disk" not in self._world.accidents or spec.regions != self._applied.regions:
            return
        unused = [name for name in self._world.regions if name not in spec.regions]
        if len(spec.regions) > 1 and self._random.random() < 0.7:
            self._remove_region(spec, self._pick(self._lost or spec.regions))
        elif unused and "add_region" in self._world.accidents and not self._lost:
            spec.regions.append(unused[0])

    def _add_region(self, spec):
        self._change_regions(spec)

    def _remove_region(self, spec, region):
        """Delete the region's section, and its name from all lists."""
        spec.regions.remove(region)
        for things in (spec.buckets, spec.users):
            for name, thing in list(things.items()):
                thing["others"] = [each for each in thing["others"] if each != region]
                if thing["origin"] == region and self._random.random() < 0.5:
                    del things[name]
                elif thing["origin"] == region:
                    thing["origin"] = thing["others"].pop() if thing["others"] else spec.regions[0]

    def _stop_replicating(self, spec):
        if spec.regions == self._applied.regions and self._is_running and not self._lost:
            spec.replicate = False

    # --- Accidents

    def _down(self, _spec):
        self._world.down(is_partial=False)
        self._is_running = self._has_saved_state = False

    def _partial_destroy(self, _spec):
        if self._applied.buckets:
            self._world.down(is_partial=True)
            self._has_saved_state = False

    def _stale_state(self, _spec):
        if self._has_saved_state:
            self._world.restore_state()
        else:
            self._world.save_state()
        self._has_saved_state ^= True

    def _lose_state(self, _spec):
        self._world.lose_state()
        self._variables = {"RUCKET_ADOPT_REGIONS": " ".join(self._applied.regions)}
        self._is_running = self._has_saved_state = False

    def _lose_disk(self, spec):
        if len(spec.regions) > 1:
            self._lost = {self._pick(spec.regions)}
            self._world.lose_disk(*self._lost)
            if not spec.replicate:
                self._forget(self._lost)

    def _manual_key(self, _spec):
        user = self._pick(self._applied.users)
        if user and self._applied.users[user]["keys"] == 1:
            holders = self._applied.holders(self._applied.users[user])
            if not any(name == user for _, name in self._manual_keys):
                key = self._world.add_key(holders[0], user)
                for region in holders if self._applied.replicate else holders[:1]:
                    self._manual_keys[region, user] = key

    def _option(self, _spec, option=None):
        """Remove things in an `up` with an option that must keep them, and revert the edit."""
        if not self._is_running:
            return
        option, reduced = option or self._random.choice(OPTIONS), deepcopy(self._applied)
        reduced.buckets = {
            name: bucket
            for name, bucket in reduced.buckets.items()
            # A copy that has left the stack would need a declaration of its own to return.
            if (option == "retainOnDelete" and bucket["others"])
            # The plan would refuse to remove a bucket with objects even without the option.
            or (option != "retainOnDelete" and not bucket["force"] and name != _EMPTY_BUCKET)
        }
        if option not in ("retainOnDelete", "no_consent"):
            reduced.users = {}
        self.log.append(f"option: {option}")
        self.log.append(self._world.run("up", reduced.topology(), {}, option=option).text)
        self._apply(self._applied)

    def _interrupt(self, spec):
        """Stop an `up` that only adds things, and revert the edit."""
        added = deepcopy(self._applied)
        added.buckets, added.users = spec.buckets | added.buckets, spec.users | added.users
        if (spec.regions, spec.replicate) == (added.regions, added.replicate):
            self._world.run("up", added.topology(), {}, is_interrupted=True)
        self._apply(self._applied)

    # --- Checks

    def _apply(self, spec):
        old, world = self._applied, self._world
        removed = {*old.regions} - {*spec.regions}
        given_up = self._lost | (removed if not (old.replicate and self._is_running) else set())
        variables = self._variables | {"RUCKET_LOST_REGIONS": " ".join(sorted(given_up))}
        self.log.append(f"{spec} with {variables}")
        preview, up = (world.run(name, spec.topology(), variables) for name in ("preview", "up"))
        self.log.append(up.text)
        # Only a running region can show the keys and the buckets that the stack does not know.
        copies = {(it, name) for name, bucket in spec.buckets.items() for it in bucket["others"]}
        has_unknowns = self._manual_keys or copies & self._replicas
        is_predictable = (self._is_running and not self._lost) or not has_unknowns
        assert preview.is_done == up.is_done or not is_predictable, "preview and up disagree"
        if not up.is_done:
            assert self._may_refuse(spec), "a harmless edit was refused"
            assert spec != old, "the edit could not be reverted"
            if self._is_running and not self._lost:
                self._check()
            self._apply(old)
            return
        self._is_running, self._variables, self._lost = True, {}, set()
        self._forget(removed)
        self._has_saved_state &= (old.regions, old.replicate) == (spec.regions, spec.replicate)
        self._expect_erasures(old, spec, preview.text)
        self._expect_keys(old, spec, preview.text)
        for name, bucket in spec.buckets.items() if old.replicate and not spec.replicate else ():
            self._replicas |= {(it, name) for it in spec.regions if it not in spec.holders(bucket)}
        self._applied = spec
        self._check()
        assert world.run("preview", spec.topology(), {}).is_unchanged, "a second up has work"
        self._fill(spec)

    def _may_refuse(self, spec):
        old = self._applied
        loses_bucket, loses_user = (
            any(
                {*old.holders(thing)} & {*spec.regions} - {*spec.holders(new.get(name))}
                for name, thing in things.items()
            )
            for things, new in ((old.buckets, spec.buckets), (old.users, spec.users))
        )
        loses_user |= any(
            region in spec.regions and name not in spec.users for region, name in self._keys
        )
        has_orphan = self._variables or {*old.regions} - {*spec.regions}
        has_replica = any(
            region not in old.holders(old.buckets.get(bucket))
            for region, bucket, _ in self._objects
        )
        return loses_bucket or (loses_user and has_orphan) or has_replica or self._manual_keys

    def _forget(self, regions):
        self._objects = {each for each in self._objects if each[0] not in regions}
        for keys in (self._keys, self._manual_keys):
            for place in [each for each in keys if each[0] in regions]:
                del keys[place]

    def _expect_erasures(self, old, spec, preview):
        for name, bucket in old.buckets.items():
            new = spec.buckets.get(name)
            if (
                not bucket["force"]
                or bucket["origin"] not in spec.regions
                or (new and old.replicate)
            ):
                continue
            for region in {*old.holders(bucket)} - {*spec.holders(new)}:
                erased = {each for each in self._objects if each[:2] == (region, name)}
                if not all(self._world.has(*each) for each in erased):
                    assert f"erase bucket {name} in region {region}" in preview
                    self._objects -= erased

    def _expect_keys(self, old, spec, preview):
        for (region, name), before in list(self._keys.items()):
            user = spec.users.get(name)
            # A former replica keeps its users for as long as any region declares them.
            is_replica = old.replicate or region not in old.holders(old.users.get(name))
            count = user["keys"] if user and (is_replica or region in spec.holders(user)) else 0
            deleted = before[: max(0, len(before) - count)]
            assert all(key["access_key_id"] in preview for key in deleted), (
                "an unannounced deletion"
            )
            assert count or old.users[name]["origin"] in spec.regions, (
                f"{name} left with its region"
            )
            self._dead_keys += [(region, key) for key in deleted]
            self._keys[region, name] = before[len(deleted) :]
            if not self._keys[region, name]:
                del self._keys[region, name]
        for name, user in spec.users.items():
            for region in spec.holders(user):
                reported = self._world.keys(user["origin"] if spec.replicate else region, name)
                assert len(reported) == user["keys"]
                if dropped := [
                    it for it in self._keys.get((region, name), ()) if it not in reported
                ]:
                    # The secrets of a former replica's keys are saved only in the other regions.
                    assert region not in old.holders(old.users[name]), f"{name} got a new key"
                    self._manual_keys[region, name] = dropped[-1]
                self._keys[region, name] = reported

    def _check(self):
        world, spec = self._world, self._applied
        for each in sorted(self._objects):
            assert world.has(*each), f"{each} is lost"
        for (region, name), keys in self._keys.items():
            assert all(world.accepts(region, key) for key in keys), f"{name} has lost a key"
        for (region, name), key in self._manual_keys.items():
            assert world.accepts(region, key), f"the key that was added to {name} is gone"
        for region, key in self._dead_keys:
            assert region not in spec.regions or not world.accepts(region, key), "a key survives"
        for name, bucket in spec.buckets.items():
            for region in (it for it in spec.holders(bucket) if (it, name) not in self._replicas):
                assert world.is_public(region, name) == bucket["public"], f"the policy of {name}"

    def _fill(self, spec):
        for name, bucket in spec.buckets.items():
            holders = spec.holders(bucket) if name != _EMPTY_BUCKET else []
            for region in holders[:1] if spec.replicate else holders:
                key, replicas = f"{region}-{len(self.log)}", holders if spec.replicate else [region]
                self._world.put(region, name, key, replicas)
                self._objects |= {(each, name, key) for each in replicas}


_EDITS = (
    *("add_bucket", "remove_bucket", "rename_bucket", "move_bucket", "toggle_force"),
    *("add_user", "remove_user", "rename_user", "move_user", "rotate", "rotate"),
    *("make_private", "change_regions", "stop_replicating"),
)
