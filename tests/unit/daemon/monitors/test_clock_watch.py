"""A jump of the system clock takes effect only when something confirms it."""

import asyncio
import ssl
from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.daemon.monitors.clock_watch import (
    UNWITNESSED_WAIT_S,
    ClockWatch,
    confirm_by_clients,
    start_guard,
    trusted_time_file,
)
from rucket.datadir.run_files import RunFile
from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.runtime.guarded_clock import GuardedClock, Verdict
from rucket.wire.http.client_time import client_agrees
from rucket.wire.http.timestamps import format_basic
from tests.simulator.machine import SimulatedMachine
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.unit.fakes import NOW_MS, Node

YEAR_MS = 365 * 24 * 60 * 60 * 1000


class _SystemClock:
    offset_ms, elapsed_s = 0, 0.0

    def wall_ms(self):
        return NOW_MS + round(self.elapsed_s * 1000) + self.offset_ms

    def monotonic_s(self):
        return self.elapsed_s


class _Tasks:
    def __init__(self, system):
        self._system = system

    def spawn(self, coroutine, _name):
        return asyncio.ensure_future(coroutine)

    async def run_blocking(self, work, *arguments):
        return work(*arguments)

    async def within(self, _seconds, awaitable):
        return await awaitable

    async def wait_while_idle(self, _timeout_s):
        pass

    def aligned_pause_s(self, interval_s):
        return interval_s

    def note_activity(self):
        pass

    def is_dormant(self):
        return False

    async def sleep(self, seconds):
        self._system.elapsed_s += seconds
        await asyncio.sleep(0)


class _Server:
    """A server whose clock has jumped by a year. Each peer is a clock offset or an error."""

    def __init__(self, *peers, deviation_ms=None):
        self.system, self.peers, self.started = _SystemClock(), list(peers), []
        self.clock, self.tasks = GuardedClock(self.system), _Tasks(self.system)
        self.clock.start(NOW_MS)
        self.system.offset_ms = YEAR_MS
        regions = [
            SimpleNamespace(name=number, handshake=lambda _, number=number: self._handshake(number))
            for number in range(len(peers))
        ]

        async def view():
            return SimpleNamespace(
                node="a", members=[SimpleNamespace(name="a", clock_ms=deviation_ms)]
            )

        cluster = None if deviation_ms is None else SimpleNamespace(view=view)
        context = replace(Node().gateway, cluster=cluster)
        self.watch = ClockWatch(
            self.clock, context, regions, self.tasks, lambda: self.started.append("jobs")
        )

    def _handshake(self, number):
        if isinstance(peer := self.peers[number], Exception):
            raise peer
        return SimpleNamespace(wall_ms=self.system.wall_ms() - self.system.offset_ms + peer)

    @property
    def years(self):
        return round((self.clock.wall_ms() - NOW_MS) / YEAR_MS)

    async def request(self, scope):
        async def application(*_):
            pass

        await confirm_by_clients(self.clock, self.tasks, application)(scope, None, None)


def _scope(method="GET", offset_ms=None, query=b""):
    date = [] if offset_ms is None else [(b"x-amz-date", format_basic(NOW_MS + offset_ms).encode())]
    return {"method": method, "headers": date, "query_string": query}


def _certificate_error():
    error = RegionRejectedError("the certificate is not valid")
    error.__cause__ = ssl.SSLCertVerificationError()
    return error


@pytest.mark.parametrize(
    "witnesses",
    [
        {"peers": [0]},
        {"peers": [0, 0, YEAR_MS]},
        {"peers": [_certificate_error()]},
        {"peers": [], "deviation_ms": YEAR_MS},
        {"peers": [0], "deviation_ms": 0},
    ],
)
async def test_neither_clients_nor_time_confirm_a_disputed_jump(witnesses):
    server = _Server(*witnesses["peers"], deviation_ms=witnesses.get("deviation_ms"))
    await server.watch.check()
    server.peers[:] = [RegionUnreachableError("down")] * len(server.peers)
    server.system.elapsed_s += 2 * UNWITNESSED_WAIT_S
    await server.watch.check()
    await server.request(_scope("PUT", YEAR_MS + 2000 * round(UNWITNESSED_WAIT_S)))
    assert (server.years, server.clock.verdict) == (0, Verdict.DISPUTED)

    server.system.offset_ms = 0
    await server.watch.check()
    assert server.clock.verdict is Verdict.PENDING


@pytest.mark.parametrize(
    ("peers", "deviation_ms"), [([YEAR_MS], None), ([YEAR_MS, 0], None), ([], 0)]
)
async def test_witnesses_confirm_a_long_downtime_and_due_jobs_start(peers, deviation_ms):
    server = _Server(*peers, deviation_ms=deviation_ms)
    assert server.years == 0
    await server.watch.check()
    assert (server.years, server.started) == (1, ["jobs"])


@pytest.mark.parametrize("peers", [[], [RegionUnreachableError("down")], [-YEAR_MS]])
@pytest.mark.parametrize(
    ("scope", "years"),
    [
        (_scope(offset_ms=YEAR_MS), 1),
        (_scope("PUT"), 1),
        (_scope(), 0),
        (_scope("PUT", offset_ms=0), 0),
        (_scope("PUT", query=b"X-Amz-Date=" + format_basic(NOW_MS).encode()), 0),
    ],
)
async def test_a_client_confirms_a_jump_without_witnesses(peers, scope, years):
    server = _Server(*peers)
    await server.watch.check()
    await server.request(scope)
    assert server.years == years


async def test_a_client_waits_for_the_witnesses():
    server = _Server(0)
    await asyncio.gather(server.request(_scope("PUT", YEAR_MS)), server.watch.check())
    assert server.years == 0


async def test_an_idle_server_accepts_a_jump_after_a_while():
    server = _Server()
    await server.watch.check()
    assert server.years == 0
    server.system.elapsed_s += UNWITNESSED_WAIT_S
    await server.watch.check()
    assert server.years == 1


@pytest.mark.parametrize(
    ("stored", "jump_ms"),
    [(str(NOW_MS - YEAR_MS), YEAR_MS), (str(NOW_MS + YEAR_MS), 0), ("", 0), ("9" * 30, 0)],
)
def test_a_restart_continues_from_the_stored_time(tmp_path, stored, jump_ms):
    (tmp_path / "clock.json").write_text(stored)
    clock = GuardedClock(_SystemClock())
    start_guard(clock, RunFile(str(tmp_path / "clock.json"), int, 0))
    assert clock.wall_ms() == NOW_MS - jump_ms


def test_the_stored_time_survives_a_power_cut():
    def file_of(machine):
        disk = machine.device.attach(machine.start("server"))
        return trusted_time_file(SimpleNamespace(trusted_time="/data/clock", disk=disk))

    for seed in range(10):
        machine = SimulatedMachine(Scheduler(seed, Trace()), "machine")
        file_of(machine).write(NOW_MS)
        machine.cut_power()
        assert file_of(machine).read() == NOW_MS


@given(st.binary(max_size=40))
def test_a_malformed_time_confirms_nothing(text):
    scope = {"method": "PUT", "headers": [(b"date", text)], "query_string": text}
    assert not client_agrees(scope, NOW_MS)
