"""The systems that jobs send data to. They outlive the simulated servers and their disks."""

from __future__ import annotations

import json
from collections import defaultdict
from typing import TYPE_CHECKING

from rucket.model.errors import DeliveryFailedError
from rucket.store.backups.directory_target import DirectoryTarget
from tests.simulator.errors import SimulationError
from tests.simulator.machine import SimulatedMachine

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.http_peer import HttpPeer
    from rucket.ports.notifications import Message
    from tests.simulator.process import Process
    from tests.simulator.scheduler import Scheduler


class Outside:
    """A backup server, notification targets, an audit sink and replication targets.

    Attributes:
        backups: the backup target, for use by checks.
        notifications: the messages that have arrived, by target ID, including duplicates.
        audit_lines: the audit records that have arrived, including duplicates.
        stores: the targets of bucket replication, by name. See `RemoteStore`.
        failure_rate: the share of deliveries to a sink that fail. Half of these still arrive.
        bad_keys: the error that notification targets raise for each ``BUCKET/KEY``.
    """

    def __init__(self, scheduler: Scheduler, name: str = "outside") -> None:
        self._machine = SimulatedMachine(scheduler, name)
        self.random = scheduler.random_stream(name)
        self.backups = self.open_backups(self._machine.start(name))
        self.notifications: defaultdict[str, list[Message]] = defaultdict(list)
        self.audit_lines: list[bytes] = []
        self.stores: dict[str, HttpPeer] = {}
        self.failure_rate = 0.0
        self.bad_keys: dict[str, type[DeliveryFailedError]] = {}

    def open_backups(self, process: Process) -> DirectoryTarget:
        """Opens the backup target like a network mount. Its lock ends with the process."""
        return DirectoryTarget(self._machine.device.attach(process), "/backups")


def check_order_per_key(messages: Sequence[Message]) -> None:
    """Fails if an event first arrived after a later event of the same key."""
    arrived: defaultdict[str, list[str]] = defaultdict(list)
    for message in messages:
        sequencer = json.loads(message.body)["Records"][0]["s3"]["object"]["sequencer"]
        earlier = arrived[message.key]
        if sequencer not in earlier:
            if earlier and sequencer < earlier[-1]:
                raise SimulationError(f"{message.key}: {earlier[-1]} overtook {sequencer}")
            earlier.append(sequencer)


class Sink:
    """The `MessageSink` and `AuditSink` ports.

    Args:
        received: collects what arrives.
        crash_point: may end the sending process before or after a delivery.
    """

    def __init__(
        self, outside: Outside, received: list, crash_point: Callable[[str], None]
    ) -> None:
        self._outside = outside
        self._received = received
        self._crash_point = crash_point

    def send(self, messages: Sequence[object]) -> None:
        """See `MessageSink.send`."""
        self._crash_point("deliver messages")
        chance, rate = self._outside.random.random(), self._outside.failure_rate
        if chance < rate / 2:
            raise DeliveryFailedError("the request was lost")
        for message in messages:
            if error := self._outside.bad_keys.get(getattr(message, "key", "")):
                raise error("the consumer cannot process the message")
        self._received.extend(messages)
        self._crash_point("leave delivered messages")
        if chance < rate:
            raise DeliveryFailedError("the response was lost")

    def write(self, lines: Sequence[bytes], *, are_changes: bool) -> None:
        """See `AuditSink.write`."""
        del are_changes
        self.send(lines)

    def keep_alive(self) -> None:
        """See `MessageSink.keep_alive`."""

    def close(self) -> None:
        """See `MessageSink.close`."""
