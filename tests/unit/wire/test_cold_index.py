"""Rows that have to come from the disk keep nobody waiting but those who need them."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.ports.index import Table
from rucket.store.index.offloading_reader import COLD_PERIOD_S, OffloadingIndexReader
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, FakeIndex
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from rucket.ports.index import Row, Snapshot

_WAIT_S_MAX = 3.0


class _Disk:
    """It answers when it is told to, and what it has read stays in memory."""

    def __init__(self) -> None:
        self.is_asked = threading.Event()
        self.answers = threading.Event()
        self.is_late = False
        self._counts = threading.local()

    def read_count(self) -> int:
        """How often the calling thread has waited for it."""
        return getattr(self._counts, "value", 0)

    def read(self) -> None:
        """Waits for it."""
        if self.answers.is_set():
            return
        self.is_asked.set()
        self.is_late |= not self.answers.wait(_WAIT_S_MAX)
        self._counts.value = self.read_count() + 1


class _ColdIndex(FakeIndex):
    """An index with a bucket whose rows aren't in memory."""

    disk: _Disk
    cold_bucket = (1).to_bytes(8, "big")

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot.get_with_attachment`."""
        if table is Table.OBJECTS and key.startswith(self.cold_bucket):
            self.disk.read()
        return super().get_with_attachment(table, key)

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        if table is Table.OBJECTS and key.startswith(self.cold_bucket):
            self.disk.read()
        return super().get(table, key)

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        if table in (Table.OBJECTS, Table.UPLOADS) and start.startswith(self.cold_bucket):
            self.disk.read()
        return super().scan(table, start, stop, limit)


@pytest.mark.parametrize(
    ("method", "target"),
    [
        ("GET", "/cold/key"),
        ("HEAD", "/cold/key"),
        ("GET", "/cold/key?tagging"),
        ("GET", "/cold"),
        ("GET", "/cold?versions"),
        ("GET", "/cold?uploads"),
    ],
)
async def test_a_cold_page_of_the_index_holds_up_nobody_else(method: str, target: str) -> None:
    """Requests that don't need it are answered while the disk is being read."""
    setting = Setting()
    await setting.alice.request("PUT", "/cold")
    await setting.alice.request("PUT", "/warm")
    await setting.alice.request("PUT", "/cold/key", b"cold")
    await setting.alice.request("PUT", "/warm/key", b"warm")
    index, disk = setting.node.index, _Disk()
    index.__class__ = _ColdIndex
    assert isinstance(index, _ColdIndex)
    index.disk = disk
    patient = OffloadingIndexReader(lambda: index, setting.node.clock, disk.read_count)
    gateway = replace(setting.node.gateway, offloading_index=patient)
    client = Client(make_app(gateway, setting.records), ALICE)

    slow = asyncio.ensure_future(client.request(method, target))
    await asyncio.to_thread(disk.is_asked.wait, _WAIT_S_MAX)
    other = await client.request("GET", "/warm/key")
    disk.answers.set()

    assert other.body == b"warm"
    assert (await slow).status == 200
    assert not disk.is_late


async def test_threads_are_asked_only_while_pages_come_from_the_disk() -> None:
    """From the start on, and again when the loop had to wait, until all has been in memory for a
    while.
    """
    setting = Setting()
    clock, counts = setting.node.clock, {"loop": 7, "thread": 0}
    name = "loop"
    patient = OffloadingIndexReader(lambda: setting.node.index, clock, lambda: counts[name])
    watched = patient.watch(setting.node.index)

    def read_cold(_: Snapshot) -> None:
        counts["thread"] += 1

    def wait(seconds: float) -> bool:
        clock.now_ms += round(seconds * 1000)
        return patient.is_needed()

    assert wait(COLD_PERIOD_S / 2)
    name = "thread"
    patient.read(read_cold)
    name = "loop"
    assert wait(COLD_PERIOD_S * 0.9)
    patient.read(lambda _: None)
    assert not wait(COLD_PERIOD_S * 0.2)
    counts["loop"] += 1  # a blob that wasn't in memory
    watched.read(lambda _: None)
    assert not wait(1)
    with watched.snapshot():
        counts["loop"] += 1
    assert wait(1)
    assert not wait(COLD_PERIOD_S)
