"""A worker process that simulates users.

It is started as `python -m loadtests.worker NUMBER` and reads its plan from stdin.
"""

from __future__ import annotations

import sys
import time
from typing import Any

import gevent
from locust import runners
from locust.env import Environment

from loadtests.client import S3Error
from loadtests.plan import Plan
from loadtests.shapes import REPORT_LAG_S
from loadtests.users import PROFILES, S3User, WrongBytesError
from loadtests.worker_context import MESSAGE_KEY, WRONG_BYTES, WorkerContext

OUTSIDE_REQUESTS = "(outside requests)"
"""The operation name for errors raised by a simulated user between requests."""


def main() -> None:
    """Run simulated users until the master stops the worker or disappears."""
    plan = Plan.from_json(sys.stdin.read())
    number = int(sys.argv[1])
    context = WorkerContext(plan.connection(number), plan.bucket, plan.started_at_s)
    S3User.work = context
    environment = Environment(user_classes=[PROFILES[plan.profile]])

    register_listeners(environment, context)
    # The knee search depends on worker reports, and Locust's default of three seconds is too slow.
    runners.WORKER_REPORT_INTERVAL = REPORT_LAG_S / 2
    runner = environment.create_worker_runner("127.0.0.1", plan.master_port)
    runner.greenlet.join()


def register_listeners(environment: Environment, context: WorkerContext) -> None:
    """Register listeners that record the users' requests and report them to the master."""

    def current_second() -> int:
        return int(time.time() - context.started_at_s)

    @environment.events.request.add_listener  # type: ignore[untyped-decorator]
    def on_request(
        name: str,
        response_time: float,
        response_length: int,
        exception: Exception | None,
        **_: object,
    ) -> None:
        context.recording.record(
            current_second(), name, response_time, response_length, _error_code(exception)
        )

    @environment.events.user_error.add_listener  # type: ignore[untyped-decorator]
    def on_user_error(exception: Exception, **_: object) -> None:
        context.recording.record(current_second(), OUTSIDE_REQUESTS, 0.0, 0, _error_code(exception))

    @environment.events.report_to_master.add_listener  # type: ignore[untyped-decorator]
    def report(client_id: str, data: dict[str, Any]) -> None:
        del client_id
        data[MESSAGE_KEY] = context.take_recording().to_plain()


def _error_code(exception: Exception | None) -> str:
    if exception is None:
        return ""
    if isinstance(exception, S3Error):
        return exception.code
    return WRONG_BYTES if isinstance(exception, WrongBytesError) else type(exception).__name__


if __name__ == "__main__":
    gevent.signal_handler(15, sys.exit, 0)
    main()
