"""Puts the nodes of a `TransferWorld` on one machine, whose gateway reads their disks directly."""

from collections import Counter
from types import SimpleNamespace

from rucket.cluster.fragments.sibling_disks import SiblingDisks
from rucket.cluster.fragments.streams import FragmentStreams
from rucket.daemon.sharing.machine_board import BoardLink, MachineBoard
from rucket.ports.machine import DiskStatus, MachineDisk, MachineView, SharedDevice
from tests.simulator.process import SimulatedTasks


class OneMachine:
    """Each node has two disks, and keeps all of its fragments on the first disk.

    Attributes:
        results: the number of direct reads with each result.
        errors: the error with which a node's disks fail for the gateway, by the node's name.
        stalled_s: how long the hung disks have been hanging.
    """

    def __init__(self, world):
        self.results, self.errors, self.stalled_s = Counter(), {}, 0.0
        self.board = MachineBoard(world.nodes, ())
        self._world, self._pools = world, []
        for name in world.nodes:
            self.mount(name)
        self.set_failed()
        disks = SiblingDisks(
            BoardLink(self.board, world.local.name),
            self._open_device,
            SimulatedTasks(world.process, hanging_devices=self),
            lambda pool: self.stalled_s if pool in self else 0.0,
            lambda result: self.results.update([result.value]),
        )
        local = world.local.service.fragments
        world.streams = FragmentStreams(
            local, world.members, world.tasks, world.clock, world.budget, disks
        )

    def __contains__(self, pool):
        """Returns whether the disk of a thread pool hangs. Only the first generation can hang."""
        node, device = self._pools[pool]
        return bool(node.hung_devices) and device.path.endswith("_1")

    def mount(self, name, generation=1):
        devices = (SharedDevice(n, f"/{name}/{n}/blobs_{generation}", 1) for n in (0, 1))
        BoardLink(self.board, name).share_devices(tuple(devices))

    def set_failed(self, *names):
        states = dict.fromkeys(names, DiskStatus.FAILED)
        disks = (
            MachineDisk(f"/{name}/{number}", states.get(name, DiskStatus.OK), node=name)
            for name in self._world.nodes
            for number in (0, 1)
        )
        self.board.view.write(MachineView(tuple(disks)))

    def fail_metadata_disk(self, name):
        """Fails the node's disk that has no fragments."""
        failed = MachineDisk(f"/{name}/1", DiskStatus.FAILED, node=name, has_metadata=True)
        disks = (failed if it.path == failed.path else it for it in self.board.view.read().disks)
        self.board.view.write(MachineView(tuple(disks)))

    def disturb(self):
        """Makes the direct reads of a node fail, which its own reads must make up for."""
        random = self._world.random
        name = random.choice(list(self._world.nodes))
        random.choice(
            (
                lambda: self.set_failed(name),
                lambda: self.board.forget_node(name),
                lambda: self.errors.update({name: random.choice((OSError, FileNotFoundError))()}),
                lambda: vars(self).update(stalled_s=60.0),
            )
        )()

    def _open_device(self, device):
        node = self._world.nodes[device.path.split("/")[1]]
        self._pools.append((node, device))

        def open_file(file_id):
            if node.name in self.errors or device.number:
                raise self.errors.get(node.name, FileNotFoundError)
            return node.open(file_id)

        return SimpleNamespace(open=open_file)
