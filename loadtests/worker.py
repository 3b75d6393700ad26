"""A Locust worker that runs the master's commands and reports the results.

Importing Locust monkey-patches the standard library, so only load test processes may import this
module. The master starts local workers as `python -m loadtests.worker`.
"""

from __future__ import annotations

import gc
import sys
import warnings

from loadtests.patching import patch_standard_library

# Locust overrides the warning filters, and then warns about its own use of its dependencies.
with warnings.catch_warnings(record=True):
    gc.disable()  # The collections during this import, and after it, would free nothing.
    patch_standard_library()
    # Locust's web interface and HTTP clients are unused, and take half of its import time.
    _UNUSED = ("locust.web", "locust.clients", "locust.contrib", "requests", "geventhttpclient")
    sys.set_lazy_imports_filter(
        lambda importer, name, _: (importer or "").startswith("locust") and name.startswith(_UNUSED)
    )
    sys.set_lazy_imports("all")
    from locust import User, runners, task

    sys.set_lazy_imports("normal")
    sys.set_lazy_imports_filter(None)
    gc.freeze()
    gc.enable()

import itertools
import logging
import resource
import socket
import traceback
from contextlib import suppress
from typing import Any, ClassVar

import gevent
import msgspec
from gevent.event import Event
from gevent.fileobject import FileObjectPosix
from locust.env import Environment

from loadtests.errors import LoadTestError
from loadtests.plan import COMMAND, PROTOCOL_VERSION, REPORT, TUNNEL_READY, Period, Plan
from loadtests.shapes import REPORT_LAG_S
from loadtests.tunnel import LOOPBACK, relay
from rucket_platform.targets.target import Account
lazy from loadtests.generator.engine import Engine
lazy from loadtests.generator.users import WorkerContext

_ENTRIES_PER_REPORT = 5000


class LoadUser(User):
    """A Locust user, which has at most one request in flight."""

    engine: ClassVar[Engine]

    @task
    def serve(self) -> None:
        """Perform operations for a short time."""
        self.engine.serve()


class _Worker:
    """Runs each command in its own greenlet, and counts the completed commands in its reports."""

    def __init__(self, account: Account, host: str, port: int) -> None:
        self.is_over = Event()
        self._account = account
        self._engine: Engine | None = None
        self._report_numbers = itertools.count()
        self._completed = 0
        self._error = ""
        environment = Environment(user_classes=[LoadUser])
        environment.events.user_error.add_listener(self._on_error)  # type: ignore[no-untyped-call]
        self.runner = environment.create_worker_runner(host, port)
        self.runner.register_message(COMMAND, self._on_command)
        self.runner.greenlet.spawn(self._report_periodically)

    def _on_command(self, msg: Any, **_: object) -> None:
        # Locust's own `concurrent` option passes different arguments in different releases.
        self.runner.greenlet.spawn(self._run_command, msg)

    def _run_command(self, msg: Any) -> None:
        try:
            self._execute(msg.data["name"], msg.data["argument"])
            self._completed += 1
        except LoadTestError as error:
            self._error = str(error)
        except Exception as error:  # noqa: BLE001 - the master must not wait for this worker
            traceback.print_exc()
            self._on_error(error)
        self._report()

    def _on_error(self, exception: Exception, **_: object) -> None:
        self._error = f"the load generator failed with {exception!r}"

    def _execute(self, name: str, argument: Any) -> None:
        if name == "quit":
            self.is_over.set()
        elif name == "preload":
            work = WorkerContext(msgspec.convert(argument, Plan), self._account)
            self._engine = LoadUser.engine = Engine(work)
            self._engine.preload()
            # Otherwise, the garbage collector's scans of the key space would appear as latency.
            gc.freeze()
        elif name == "measure":
            LoadUser.engine.measure(msgspec.convert(argument, Period))
        elif name == "end":
            LoadUser.engine.end_at(argument)
        elif name == "list entries":
            entries = LoadUser.engine.entries()
            while batch := list(itertools.islice(entries, _ENTRIES_PER_REPORT)):
                self._report(msgspec.json.encode(batch))
                gevent.sleep(0)
        else:
            assert name == "read back", name
            LoadUser.engine.read_back()

    def _report_periodically(self) -> None:
        while True:
            self._report()
            gevent.sleep(REPORT_LAG_S / 2)

    def _report(self, entries: bytes = b"") -> None:
        engine = self._engine
        report = {
            "protocol": PROTOCOL_VERSION,
            "number": next(self._report_numbers),
            "completed": self._completed,
            "error": self._error,
            "entries": entries,
            "preloaded": engine.preloaded if engine else 0,
            "recording": engine.work.meter.take_recording().to_plain() if engine else None,
        }
        self.runner.send_message(REPORT, report)


def run_worker(account: Account, host: str, port: int) -> None:
    """Generate load until the master ends the run.

    Raises:
        LoadTestError: The master was unreachable or disappeared.
    """
    # The master reports busy workers itself.
    logging.getLogger().setLevel(logging.ERROR)
    runners.WORKER_LOG_REPORT_INTERVAL = -1
    with suppress(ValueError, OSError):
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    try:
        worker = _Worker(account, host, port)
    except ConnectionError:
        raise LoadTestError(
            f"there is no master at {host}:{port}. Check the master's --listen option."
        ) from None
    while not worker.is_over.wait(1):
        if worker.runner.state in (runners.STATE_CLEANUP, runners.STATE_STOPPED):
            raise LoadTestError(f"the master at {host}:{port} stopped responding")


def run_tunneled_worker() -> None:
    """Read the credentials from stdin, and then reach the master through the standard streams."""
    reader, writer = FileObjectPosix(0, "rb"), FileObjectPosix(1, "wb")
    sys.stdout = sys.stderr
    writer.write(TUNNEL_READY)
    writer.flush()
    if not (credentials := reader.readline()):
        return
    with socket.create_server((LOOPBACK, 0)) as listener:
        account = msgspec.json.decode(credentials, type=Account)
        worker = gevent.spawn(run_worker, account, *listener.getsockname())
        connection, _ = listener.accept()
    gevent.wait([worker, gevent.spawn(relay, connection, reader, writer)], count=1)


if __name__ == "__main__":
    run_tunneled_worker()
