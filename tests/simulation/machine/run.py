"""One seeded run, in which disks die, are pulled, return, and are replaced or added.

The checks use what the modelled disks really hold, and never the supervisor's own records.
"""

from collections import Counter
from random import Random

import pytest

from rucket.config.sources import load_settings
from rucket.daemon.machine import start
from rucket.daemon.machine.children import Node
from rucket.daemon.machine.supervisor import MachineSupervisor
from rucket.datadir.machine_disks import find_store
from rucket.datadir.machine_records import DiskRecord, KnownDisk, Store
from rucket.model.errors import DataDirectoryError
from rucket.ports.machine import StoreOffer
from tests.simulation.machine.hardware import Disk, Hardware, PowerCut
from tests.simulation.machine.nodes import Nodes, Process
from tests.simulation.machine.reads import Reads

_STEP_COUNT = 300
_HEALING_STEP_COUNT = 400
_REACTION_STEP_COUNT = 20


class MachineFailedError(Exception):
    """A run has shown a bug."""


class Run:
    def __init__(self, seed, listener):
        self.random, self.log = Random(seed), listener or (lambda _: None)
        self.counts, count = Counter(), self.random.choice((3, 3, 4, 4, 5, 6, 8))
        self.hardware = Hardware(self.random, count + 2)
        self.hardware.on_adoption = self._check_adoption
        paths = list(self.hardware.bays)[:count]
        store = Store("0" * 16, "s" * 64, tuple(KnownDisk(1, str(path), "/") for path in paths))
        self.disks = [Disk(f"disk{n}", DiskRecord(n, store), has_share=True) for n in range(count)]
        self.hardware.bays.update(zip(paths, self.disks, strict=True))
        self.nodes = Nodes(self.random, self.hardware, store.layout, self.disks)
        self.reads = Reads(seed, self.nodes, self.counts)
        self.supervisor, self._grow_to = None, 0
        self._inserted_s, self._ignored_counts, self._advised = {}, Counter(), set()

    # --- the machine --------------------------------------------------------------------------

    def _start(self):
        machine = {"disks": list(self.hardware.bays), "grow_to": self._grow_to}
        values = {"machine": machine, "metrics": {"enabled": False}}
        settings = load_settings(None, values | {"storage": {"assume_separate_disks": True}})
        states = self.hardware.poll()
        if (store := find_store(states)) is not None:
            disks = start._add_disks(
                settings, start._open_disks(settings, store, states), self.hardware
            )
            self.supervisor = MachineSupervisor(
                settings, self.hardware, self.hardware, disks, None, lambda: None
            )

    def start_node(self, node, plan):
        node.plan, node.process = plan, Process(plan, self.hardware.bays, self.random)
        board = self.supervisor._board
        offer = StoreOffer(self.hardware.now_s, "", str(plan.data_dir), (0, 0), (), ())
        board.offer_store(node.name, offer)
        for owner in board.progress:
            board.writers.mark((node.name, "gateway-0"), owner, is_writing=True)

    def step(self):
        self.hardware.now_s += 1
        try:
            if self.supervisor is None:
                self._start()
            if (supervisor := self.supervisor) is not None:
                supervisor._advance()
                for node in supervisor._nodes:
                    supervisor._watch(node)
                processes = {it.name: it.process for it in supervisor._nodes if it.process}
                self.nodes.step(processes, supervisor._board)
                has_majority = self.nodes.majority_s == self.hardware.now_s
                self.reads.step(processes, supervisor._board, has_majority=has_majority)
                self._check_sources(processes)
                self._check_advice()
                self._check_direct_writes()
        except PowerCut, DataDirectoryError:
            self.supervisor = None

    # --- the checks ---------------------------------------------------------------------------

    def _check_adoption(self, disk, record):
        self.log(f"{self.hardware.now_s}: {disk.name} takes place {record.number}")
        self.counts["added" if record.generation == 1 else "replaced"] += 1
        has_majority = self.nodes.majority_s > self._inserted_s[disk]
        assert has_majority or record.generation == 1, f"{disk.name} was adopted without a majority"

    def _check_sources(self, processes):
        """An attached disk with a share that its node lacks must be read."""
        layout = self.supervisor._disks.store.layout
        for disk in self.disks:
            is_ignored = False
            if self.nodes.shares_on([disk]) and disk.record.number < self.nodes.share_count:
                process = processes.get(layout.node_of(disk.record.number))
                shares = process and self.nodes.shares_on(process.disks + process.sources)
                is_ignored = process is not None and disk.record.number not in shares
                self.counts["read from an old disk"] += bool(process and disk in process.sources)
            self._ignored_counts[disk] = (self._ignored_counts[disk] + 1) * is_ignored
            assert self._ignored_counts[disk] < _REACTION_STEP_COUNT, (
                f"{disk.name} has data that the store lacks, but it is not read"
            )

    def _check_direct_writes(self):
        """Only a running node offers its disks, and only a running gateway delays a node's stop."""
        board, nodes = self.supervisor._board, self.supervisor._nodes
        running = {each.name for each in nodes if each.process and not each.is_killed}
        for node in nodes:
            assert node.name in running or not board.offer_of(node.name), (
                f"{node.name} is down, but still accepts direct writes"
            )
            assert running or not board.writers.are_writing_to(node.name), (
                f"{node.name} waits for the direct writes of a node that is down"
            )

    def _check_advice(self):
        disks, bays = self.supervisor._disks, self.hardware.bays
        advised = {bays[path] for path, reason in disks.problems.items() if "erase" in reason}
        shares = self.nodes.shares_on(bays[path] for path in disks.working.values())
        for disk in advised:
            self.counts["erasure advised"] += 1
            assert shares >= set(range(self.nodes.share_count)), f"{disk.name} is still needed"
        self._advised = advised

    # --- the operator -------------------------------------------------------------------------

    def _insert(self, path, confirmation=None):
        self.disks.append(disk := Disk(f"disk{len(self.disks)}", confirmation=confirmation))
        previous, self.hardware.bays[path] = self.hardware.bays[path], disk
        is_alike = previous is not None and previous.record is None  # Empty disks look the same.
        self._inserted_s[disk] = self._inserted_s[previous] if is_alike else self.hardware.now_s

    def disturb(self):
        bays, random = self.hardware.bays, self.random
        path = random.choice(list(bays))
        shelf = [it for it in self.disks if it not in bays.values() and not it.is_dead]
        kind = random.choice(("pull", "swap", "swap", "die", "plan", "restart", "grow", "erase"))
        if bays[path] is None and shelf and kind not in ("plan", "grow"):
            kind, bays[path] = "return", random.choice(shelf)
            self._inserted_s[bays[path]] = self.hardware.now_s
        elif kind == "pull":
            bays[path] = None
        elif kind == "swap" or (kind == "erase" and bays[path] in self._advised):
            self._insert(path, random.choice((None, "")))
        elif kind == "die" and bays[path]:
            bays[path].is_dead = True
        elif kind == "plan" and bays[path] is None:
            self._insert(path, str(random.choice(list(bays))))
        elif kind == "restart":
            self.supervisor = None
        elif kind == "grow" and self.nodes.share_count <= 4 and not self._grow_to:
            for each in (it for it in bays if bays[it] is None):
                self._insert(each)
            self.supervisor, self._grow_to = None, len(bays)
        self.log(f"{self.hardware.now_s}: {kind} {path}")

    def heal(self):
        """Mounts the newest disk of each place, or a new disk. Returns whether that suffices."""
        living = [each for each in self.disks if each.record and not each.is_dead]
        count = max(len(each.record.store.disks) for each in self.disks if each.record)
        newest = {}
        for disk in sorted(
            (it for it in self.disks if it.record), key=lambda it: it.record.generation
        ):
            newest[disk.record.number] = disk
        current = [each for each in newest.values() if each in living]
        is_ambiguous = len({(it.record.number, it.record.generation) for it in living}) < len(
            living
        )
        bays = self.hardware.bays
        bays.update(dict.fromkeys(bays))
        for number, path in enumerate(list(bays)[:count]):
            if newest.get(number) in current:
                bays[path] = newest[number]
            else:
                self._insert(path, "")
        self.supervisor, self.hardware.fault_rate = None, 0.0
        has_majority = 2 * sum(it in current for it in self.nodes.voters.values()) > len(
            self.nodes.voters
        )
        shares = self.nodes.shares_on(current) & set(range(self.nodes.share_count))
        return has_majority and len(shares) >= self.nodes.data_count and not is_ambiguous


def run_seed(seed, listener=None, counts=None):
    """Returns a line about the run, and adds what happened to `counts`."""
    run = Run(seed, listener)

    def start_node(node, _settings, _store, plan, _addresses, _now):
        run.start_node(node, plan)

    with pytest.MonkeyPatch.context() as patch:
        run.hardware.install(patch)
        run.reads.install(patch)
        patch.setattr(Node, "start", start_node)
        try:
            _play(run)
        except AssertionError as error:
            raise MachineFailedError(f"seed {seed}, at {run.hardware.now_s} s: {error}") from error
    if counts is not None:
        counts += run.counts
    return f"seed {seed}: {dict(+run.counts)}"


def _play(run):
    run.hardware.fault_rate, rate = run.random.choice((0, 0.03)), run.random.choice((0.02, 0.08))
    for _ in range(_STEP_COUNT):
        if run.random.random() < rate:
            run.disturb()
        run.step()
    if not run.heal():
        return
    for _ in range(_HEALING_STEP_COUNT):
        run.step()
        if run.supervisor is not None and run.supervisor._disks.is_complete:
            run.counts["healed"] += 1
            return
    raise AssertionError(f"the store stays incomplete: {run.supervisor._disks.problems}")
