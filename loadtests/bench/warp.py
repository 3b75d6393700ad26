"""Compare single servers with MinIO's warp.

warp prepares its objects and waits three seconds before each run, which would take most of the
time of a short round. Each store therefore has one long run of warp for each row. The benchmark
suspends that process outside the store's turns, and counts the logged requests of each turn.
"""

import argparse
import fcntl
import os
import secrets
import signal
import sys
import termios
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result
from loadtests.bench.rounds import (
    Round,
    Row,
    add_round_options,
    percentile,
    requests_table,
    rounds_result,
    turns,
)
from loadtests.bench.servers.contenders import contenders
from loadtests.bench.servers.deployment import Deployment
from loadtests.warp import WarpRequest, read_warp_log, warp_environment, warp_options
from rucket_platform.child_process import child_process
from rucket_platform.wait import poll

CLIENT_COUNT = 16
_PAUSE_S = 3.0
"""warp waits this long between its preparation and its run."""
_LEAD_IN_S = 0.2
"""A turn starts with the requests that were in flight when warp was suspended."""
_TIMEOUT_S = 300.0
_OUTPUT_BYTES_MAX = 16 * 1024
_DELETED_COUNT_FIRST = 1000
_DELETED_MARGIN = 1.5


@dataclass(frozen=True, slots=True)
class WarpRow:
    """A benchmark of warp. `object_count` objects are uploaded in advance."""

    name: str
    arguments: str
    object_count: int = 0


ROWS = {
    "put-1KiB": WarpRow("PUT 1 KiB", "put --obj.size=1KiB"),
    "put-64KiB": WarpRow("PUT 64 KiB", "put --obj.size=64KiB"),
    "put-1MiB": WarpRow("PUT 1 MiB", "put --obj.size=1MiB"),
    "get-1KiB": WarpRow("GET 1 KiB (cached)", "get --obj.size=1KiB", 400),
    "get-64KiB": WarpRow("GET 64 KiB (cached)", "get --obj.size=64KiB", 400),
    "get-1MiB": WarpRow("GET 1 MiB (cached)", "get --obj.size=1MiB", 64),
    "mixed": WarpRow("Mixed, 64 KiB", "mixed --obj.size=64KiB", 400),
    "list": WarpRow("LIST 125 keys in two pages", "list --obj.size=1KiB", 2000),
    "delete": WarpRow("DELETE", "delete --obj.size=1KiB --batch=1", _DELETED_COUNT_FIRST),
}


@dataclass(frozen=True, slots=True)
class Turn:
    """The measured period of a turn in Unix time, and the store's CPU time during that period."""

    start_s: float
    end_s: float
    cpu_s: float

    def round_of(self, requests: Sequence[WarpRequest]) -> Round:
        """Count the requests that ended in this turn."""
        ended = [each for each in requests if self.start_s <= each.end_s < self.end_s]
        # The duration of a request that began in an earlier turn includes the suspension.
        resumed_s = self.start_s - _LEAD_IN_S
        durations_s = [e.duration_s for e in ended if e.end_s - e.duration_s >= resumed_s]
        p99_ms = 1000 * percentile(durations_s, 0.99) if durations_s else None
        return Round(len(ended), self.end_s - self.start_s, self.cpu_s, p99_ms)


class _Run:
    """The warp process of one store and one row."""

    def __init__(self, program: Path, store: Deployment, row: WarpRow, folder: Path) -> None:
        self.store, self.measured = store, list[Turn]()
        self._program, self._row, self._folder = program, row, folder
        self._requests: list[WarpRequest] = []
        self._stack = ExitStack()
        self._prepared_s: float | None = None

    def launch(self, object_count: int) -> None:
        name, connection = secrets.token_hex(4), self.store.endpoint.connection()
        self._log, self._output = self._folder / name, b""
        command = [
            *(str(self._program.absolute()), *self._row.arguments.split(), "--no-color"),
            *warp_options(connection, self.store.store.bucket, self._log),
            *(f"--prefix={name}", f"--concurrent={CLIENT_COUNT}", "--duration=24h"),
            *([f"--objects={object_count}"] if object_count else []),
        ]
        # warp reports its phases and accepts the key q only if it has a controlling terminal.
        self._terminal, device = os.openpty()
        self._stack.callback(os.close, self._terminal)
        self._stack.callback(os.close, device)
        os.set_blocking(self._terminal, False)
        termios.tcsetwinsize(device, (24, 80))
        environment = warp_environment(connection) | {"TERM": "dumb"}
        self._process = self._stack.enter_context(
            child_process(
                command,
                env=environment,
                stdin=device,
                stdout=device,
                stderr=device,
                preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
            )
        )
        self._prepared_s = None

    def suspend_if_prepared(self) -> bool:
        if self._prepared_s is None:
            if b"Benchmarking" in self._read_output():
                self._process.send_signal(signal.SIGSTOP)
                self._prepared_s = time.monotonic()
            elif self._has_exited():
                raise self._failure("could not prepare its objects")
        return self._prepared_s is not None

    def take_turn(self, seconds: float, remaining_count: int) -> Turn:
        """Let warp run. If it runs out of objects to delete, repeat the turn with more objects."""
        while True:
            assert self._prepared_s is not None
            time.sleep(max(0, self._prepared_s + _PAUSE_S - time.monotonic()))
            processes = self.store.processes
            self._process.send_signal(signal.SIGCONT)
            time.sleep(_LEAD_IN_S)
            before_s, start_s = processes.cpu_s(), time.time()
            time.sleep(seconds)
            end_s = time.time()
            turn = Turn(start_s, end_s, processes.cpu_s() - before_s)
            # warp creates its log as soon as it has stopped sending requests.
            if not (self._has_exited() or self._has_log()):
                self._process.send_signal(signal.SIGSTOP)
                return turn
            deletes_s = [e.duration_s for e in self.finish() if e.operation == "DELETE"]
            if not (deletes_s and self._row is ROWS["delete"]):
                raise self._failure("ended early")
            needed = CLIENT_COUNT / median(deletes_s) * (_LEAD_IN_S + seconds) * remaining_count
            self.launch(max(_DELETED_COUNT_FIRST, round(_DELETED_MARGIN * needed)))
            _await_preparation([self])

    def finish(self) -> list[WarpRequest]:
        """End the process, and return the requests that it has logged."""
        self._process.send_signal(signal.SIGCONT)
        os.write(self._terminal, b"q")
        poll(self._has_exited, timeout_s=_TIMEOUT_S)
        if self._process.returncode != 0 or not self._has_log():
            raise self._failure("saved no request log")
        requests = read_warp_log(self._log)
        self._requests += requests
        return requests

    def rounds(self) -> list[Round]:
        return [turn.round_of(self._requests) for turn in self.measured]

    def close(self) -> None:
        self._stack.close()

    def _read_output(self) -> bytes:
        """Return the end of the output. warp would block if nothing emptied its terminal."""
        with suppress(BlockingIOError):
            while data := os.read(self._terminal, _OUTPUT_BYTES_MAX):
                self._output = (self._output + data)[-_OUTPUT_BYTES_MAX:]
        return self._output

    def _has_exited(self) -> bool:
        self._read_output()
        return self._process.poll() is not None

    def _has_log(self) -> bool:
        return self._log.with_suffix(".csv.zst").exists()

    def _failure(self, problem: str) -> EndpointError:
        tail = self._read_output().decode(errors="replace")[-1000:]
        return EndpointError(
            f"`warp {self._row.arguments}` on {self.store.endpoint.name} {problem}. Its output "
            f"ends with:\n{tail}"
        )


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    programs = ["warp", "minio", "garage", "weed", "baseline"]
    parser = Benchmark("loadtests.bench.warp", __doc__, programs)
    add_round_options(parser)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS, help="default: all")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    if options.warp is None:
        raise EndpointError("this benchmark needs MinIO's warp. Pass --warp FILE.")
    with contenders(options, folder) as stores:
        rows = {ROWS[key].name: _row(ROWS[key], stores, options, folder) for key in options.rows}
    client = f"The client is warp with `--concurrent {CLIENT_COUNT}`."
    return rounds_result("One server with warp", rows, [requests_table(rows)], client, options)


def _row(
    row: WarpRow, stores: Sequence[Deployment], options: argparse.Namespace, folder: Path
) -> Row:
    log(row.name)
    with ExitStack() as stack:
        runs = [stack.enter_context(closing(_Run(options.warp, s, row, folder))) for s in stores]
        for run in runs:
            run.launch(row.object_count)
        _await_preparation(runs)
        for run, counts in turns(runs, options.rounds):
            turn = run.take_turn(options.seconds, options.rounds + 1 - len(run.measured))
            run.measured += [turn] if counts else []
        for run in runs:
            run.finish()
    return {run.store.endpoint.name: run.rounds() for run in runs}


def _await_preparation(runs: Sequence[_Run]) -> None:
    if not poll(
        lambda: sum(r.suspend_if_prepared() for r in runs) == len(runs), timeout_s=_TIMEOUT_S
    ):
        raise EndpointError(f"warp did not prepare its objects within {_TIMEOUT_S:g} s")


if __name__ == "__main__":
    sys.exit(main())
