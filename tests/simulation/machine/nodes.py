"""What the nodes of a machine achieve with the disks that their supervisor gives them."""

from rucket.daemon.children.handshake import READY
from rucket.ports.machine import NodeProgress


class Process:
    """A node's process, which takes a few steps to end."""

    pid, has_closed_pipe = 0, False

    def __init__(self, plan, bays, random):
        self.plan = plan
        self.disks = [bays[each.parent] for each in plan.devices]
        self.sources = [bays[each.parent] for each in plan.old]
        self._random, self._is_stopping = random, False

    def send_signal(self, _):
        self._is_stopping = True

    def exit_code(self):
        return 0 if self._is_stopping and self._random.random() < 0.6 else None

    def read_lines(self):
        return [READY]

    def close(self):
        pass


class Nodes:
    """The voters and the repair. Each place in the layout has one share of the data.

    Attributes:
        voters: The disk whose metadata votes for each node.
        majority_s: When a majority of the voters was last running.
    """

    def __init__(self, random, hardware, layout, disks):
        self._random, self._hardware = random, hardware
        self.voters = {name: disks[numbers[0]] for name, numbers in layout.nodes.items()}
        self.data_count, self.share_count = layout.profile.data_count, len(disks)
        self.majority_s = 0.0

    def is_readable(self, disk):
        return disk is not None and not disk.is_dead and disk in self._hardware.bays.values()

    def step(self, processes, board):
        running = {name: it for name, it in processes.items() if self.is_readable(it.disks[0])}
        voting = [name for name, each in running.items() if each.disks[0] is self.voters.get(name)]
        if 2 * len(voting) <= len(self.voters):
            return
        self.majority_s = self._hardware.now_s
        shares = self.shares_on(it for each in running.values() for it in each.disks + each.sources)
        for name, process in running.items():
            if name in self.voters and self._random.random() < 0.3:
                self.voters[name] = process.disks[0]
            self._repair(process, shares)
        has_voters = len(voting) == len(self.voters)
        for name, process in running.items():
            if board.view.read().needs_progress and self._random.random() < 0.7:
                board.progress[name].write(self._progress(process, has_voters))

    def shares_on(self, disks):
        return {it.record.number for it in disks if self.is_readable(it) and it.has_share}

    def _repair(self, process, shares):
        for disk in filter(self.is_readable, process.disks):
            can_decode = sum(each < self.share_count for each in shares) >= self.data_count
            is_added = disk.record.number >= self.share_count
            if is_added or ((can_decode or disk.record.number in shares) and self._is_lucky()):
                disk.has_share = True

    def _is_lucky(self):
        return self._random.random() < 0.08

    def _progress(self, process, has_voters):
        held, old = self.shares_on(process.disks), self.shares_on(process.sources)
        # As in a real node, the blobs of an old disk count as present.
        has_blobs = all(each.record.number in held | old for each in process.disks)
        is_complete = has_voters and has_blobs and not process.plan.absent
        return NodeProgress(self._hardware.now_s, is_complete, has_copied=old <= held)
