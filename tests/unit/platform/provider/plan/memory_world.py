"""Runs the planner in the order of an `up`, with servers, sites and a state in memory."""

import json
import logging
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count

from rucket_platform.components.removals import declared_contents
from rucket_platform.errors import ResourceRefused, ServerUnreachable
from rucket_platform.provider.engine import stack_state
from rucket_platform.provider.erasure import CONSENT, missing_consent
from rucket_platform.provider.plan import planner, storage
from rucket_platform.provider.plan.ledger import (
    USERS,
    Kind,
    OnRemoval,
    decode,
    decode_entry,
    encode,
)
from rucket_platform.provider.plan.planning import Action
from rucket_platform.provider.plan.situation import Contents, Found
from rucket_platform.settings_file.stack_config import read_topology
from tests.support.stack_edits import Outcome


@dataclass
class Thing:
    objects: set = field(default_factory=set)
    key_ids: list = field(default_factory=list)
    settings: set = field(default_factory=set)


class MemoryWorld(logging.Handler):
    """Replicating regions share one dict of things. A connection is the name of a region."""

    regions = ("eu", "us", "ap")
    accidents = (
        *("down", "partial_destroy", "stale_state", "stale_state", "lose_state", "lose_disk"),
        *("manual_key", "interrupt", "add_region", "option", "option"),
    )

    def __init__(self, monkeypatch):
        super().__init__()
        self.reset()
        self._monkeypatch = monkeypatch
        for target, name, value in (
            (planner, "read_contents", self._read_contents),
            (planner, "carry_out", self._carry_out),
            (planner, "copy_backlog", lambda *_: ""),
            (planner, "require_connection", str),
            (planner, "AdminClient", str),
            (planner.Planner, "_running", lambda _, name, __: name),
            (planner._logger, "handlers", [self]),
            (planner._logger, "propagate", False),
            (stack_state, "read_resources", lambda *_: self._resources),
            (storage, "read_copies", self._read_ledgers),
            (storage, "write_copies", self._write_ledgers),
            (storage, "saved_key_ids", self._saved_key_ids),
            (storage, "erase_saved_keys", lambda _: None),
        ):
            monkeypatch.setattr(target, name, value)

    def reset(self):
        self._stores, self._running, self._joined = {}, set(), set()
        self._ledgers, self._saved_keys, self._reported = {}, {}, {}
        self._state, self._backup = {}, {}
        self._numbers, self._lines, self._inputs = count(), [], {}
        self._resources, self._last_contents = [], {}

    def emit(self, record):
        self._lines.append(record.getMessage())

    # --- The engine

    def run(self, command, topology, variables, *, is_interrupted=False, option=None):
        for name in ("RUCKET_LOST_REGIONS", "RUCKET_ADOPT_REGIONS"):
            self._monkeypatch.setenv(name, variables.get(name, ""))
        inputs, engine, self._lines = self._check_inputs(topology), planner.Planner(None), []
        self._monkeypatch.setenv(CONSENT, "" if option == "no_consent" else "yes")
        contents = {"type": "rucket:platform:Contents", "urn": "::eu", option: True}
        self._resources = [contents | {"urn": f"::{name}"} for name in inputs["contents"]]
        if option == "state_delete":
            self._resources = []
        try:
            if option == "target":  # Only the contents run.
                engine.require_admitted(inputs["contents"])
            further_inputs = engine.check(self._state, inputs)
            checked = self._last_contents if option == "ignore_changes" else inputs["contents"]
            for name, region in checked.items():
                if option not in ("target_variable", "exclude", "exclude_variable"):
                    engine.admit(name, (decode_entry(each).thing for each in region["entries"]))
            if command == "preview":
                return Outcome(
                    "\n".join(self._lines), is_unchanged=not engine.has_work(self._reported)
                )
            if engine.unconfirmed:
                return Outcome(str(missing_consent(engine.unconfirmed)), is_done=False)
            self._state = inputs | further_inputs
            if option != "skip_checkpoints":
                self._resources.append({"type": "ChangeCheck", "urn": "", "inputs": self._state})
            self._start_nodes(list(inputs["contents"]), replicates=topology["replicate"])
            reported = {name: self._create(engine, name, inputs) for name in inputs["contents"]}
            if not is_interrupted:
                self._save_keys(reported, replicates=topology["replicate"])
                engine.finish({name: name for name in reported}, reported)
                self._reported, self._last_contents = reported, inputs["contents"]
        except ResourceRefused as error:
            return Outcome(str(error), is_done=False)
        return Outcome("\n".join(self._lines), is_done=not is_interrupted)

    def _check_inputs(self, topology):
        if (text := json.dumps(topology)) not in self._inputs:
            names = [region["name"] for region in topology["regions"]]
            regions = [
                {**region, "nodes": [{"name": "n", "port": port, "metrics_port": port + 1}]}
                for port, region in zip(count(2000, 10), topology["regions"])
            ]
            replicas = names if topology["replicate"] else []
            self._inputs[text] = {
                "stack": "organization/rucket/test",
                "data": "keep",
                "layouts": [{"name": it, "s3_region": it, "replicas": replicas} for it in names],
                "contents": declared_contents(read_topology({**topology, "regions": regions})),
            }
        return self._inputs[text]

    def _start_nodes(self, names, *, replicates):
        shared = next((self._stores[name] for name in self._joined), {})
        for name in {*self._stores} - {*names}:
            del self._stores[name]
        for name in names:
            if replicates:
                self._stores[name] = shared
            else:
                self._stores[name] = deepcopy(self._stores.get(name, {}))
        self._running, self._joined = set(names), set(names) if replicates else set()

    def _create(self, engine, region, inputs):
        """Do what the resources of a region's contents do. Return the users' keys."""
        entries = [decode_entry(each) for each in inputs["contents"][region]["entries"]]
        if entries:
            engine.record_intent(region, region)
        reported = {}
        for entry in entries:
            thing = self._stores[region].setdefault(entry.thing, Thing())
            thing.settings |= {*entry.settings}
            if entry.kind in USERS:
                # A region that has just joined reads the keys that its peers have saved.
                saved = (self._saved_keys.get(it, {}) for it in (region, *sorted(self._joined)))
                known = next((it[entry.name] for it in saved if entry.name in it), ())
                keys = [key for key in known if key in thing.key_ids]
                while len(keys) > entry.key_count:
                    thing.key_ids.remove(keys.pop(0))
                while len(keys) < entry.key_count:
                    keys.append(self._new_key(thing))
                reported[entry.name] = keys
        return reported

    def _save_keys(self, reported, *, replicates):
        everyone = {user: keys for users in reported.values() for user, keys in users.items()}
        for region, users in reported.items():
            if saved := everyone if replicates else users:
                self._saved_keys[region] = saved

    def _new_key(self, thing):
        thing.key_ids.append(f"KEY{next(self._numbers):04}")
        return thing.key_ids[-1]

    # --- What the planner reads and changes

    def _read_contents(self, region, entries, _declared):
        if region not in self._running:
            raise ServerUnreachable("the region is down")
        found = {
            entry.thing: Found(
                len(it.objects),
                has_versions=bool(it.objects),
                key_ids=tuple(it.key_ids),
                absent_settings=tuple({*entry.settings} - it.settings),
            )
            for entry in entries
            if (it := self._stores[region].get(entry.thing)) is not None
        }
        return Contents(found, region in self._joined and len(self._joined) > 1)

    def _carry_out(self, removal, region, _peers, kept):
        store = self._stores[region]
        if (thing := store.get(removal.entry.thing)) is None:
            return
        if removal.action is Action.RESET_SETTINGS:
            thing.settings -= {*removal.parts}
        elif removal.action is Action.REVOKE_KEYS:
            thing.key_ids = [it for it in thing.key_ids if it in kept or it not in removal.parts]
        else:
            assert removal.entry.on_removal is OnRemoval.ERASE or not thing.objects
            del store[removal.entry.thing]

    def _read_ledgers(self, layouts):
        return [decode(self._ledgers.get(layout.name, {})) for layout in layouts]

    def _write_ledgers(self, layouts, ledger):
        self._ledgers |= dict.fromkeys((layout.name for layout in layouts), encode(ledger))

    def _saved_key_ids(self, layouts):
        saved = (self._saved_keys.get(layout.name, {}) for layout in layouts)
        return {user: tuple(keys) for users in saved for user, keys in users.items()}

    # --- Accidents

    def down(self, *, is_partial):
        if not is_partial:
            self._state, self._running = {}, set()

    def save_state(self):
        self._backup = self._state

    def restore_state(self):
        self._state = self._backup

    def lose_state(self):
        self.down(is_partial=False)

    def stop(self, region):
        self._running.discard(region)

    def delete(self, region, thing):
        del self._stores[region][thing]

    def lose_disk(self, region):
        self._running.discard(region)
        if region not in self._joined:
            self._stores[region] = {}

    # --- Clients

    def put(self, region, bucket, key, _replicas):
        self._stores[region][Kind.BUCKET, bucket].objects.add(key)

    def has(self, region, bucket, key):
        return key in self._stores[region].get((Kind.BUCKET, bucket), Thing()).objects

    def keys(self, region, user):
        return [{"access_key_id": key} for key in self._reported[region][user]]

    def add_key(self, region, user):
        for kind in USERS:
            with suppress(KeyError):
                return {"access_key_id": self._new_key(self._stores[region][kind, user])}
        raise AssertionError(f"there is no user {user}")

    def accepts(self, region, key):
        return any(key["access_key_id"] in each.key_ids for each in self._stores[region].values())

    def set_policy(self, region, bucket):
        self._stores[region][Kind.BUCKET, bucket].settings.add("policy")

    def is_public(self, region, bucket):
        return "policy" in self._stores[region][Kind.BUCKET, bucket].settings
