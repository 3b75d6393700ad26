"""Runs a scenario against the system under test and evaluates the result."""

from __future__ import annotations

import os
import secrets
import time
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.clients.convergence import (
    await_bucket,
    await_convergence,
    count_differences,
    remove_replicated_bucket,
    versions_of,
)
from chaos.clients.history_file import history_file
from chaos.clients.spare_replicas import await_spare_replicas
from chaos.clients.watched_objects import WatchedObjects
from chaos.clients.workload import PREFIX, Clients, connect, keys_of
from chaos.errors import ChaosError
from chaos.overlapping import run_overlapping
from chaos.scenario import Event, Requirement
from chaos.system.group import member_name
from chaos.verdicts.history_verdicts import Verdict, evaluate
from chaos.verdicts.old_objects import OldObjects
from chaos.verdicts.redundancy_verdicts import check_redundancy
from rucket_platform.clients.retries import Cause, cause_of
from rucket_platform.clients.s3 import bucket_location, retrying_client
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import PlatformError
from rucket_platform.targets.cleanup import creating_bucket, remove_bucket
from rucket_platform.targets.versioning import enable_versioning
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from mypy_boto3_s3.client import S3Client

    from chaos.scenario import Fault, PlannedFault, Scenario
    from chaos.system.stage import Stage
    from rucket_platform.clients.connection import Connection
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.targets.capabilities import Finding
    from rucket_platform.tools.progress import Progress

_READY_TIMEOUT_S = 60.0
_UPLOAD_TIMEOUT_S = 20.0


@dataclass(frozen=True, slots=True)
class RunResult:
    """The result of a scenario.

    Attributes:
        skipped: The reason why the scenario was skipped. Empty if it ran.
        logs: The log of each cluster node, by name, if a guarantee was violated.
        load_per_core: The one-minute load average per core. A value far above 1 explains slow
            starts and slow responses.
        is_error: Whether `skipped` describes an error instead of an unmet requirement.
        history: The content of the history file.
        findings: The results of the capability probe, if it ran.
    """

    scenario: Scenario
    seed: int
    verdicts: tuple[Verdict, ...] = ()
    events: tuple[Event, ...] = ()
    attempts: tuple[Attempt, ...] = ()
    skipped: str = ""
    logs: Mapping[str, bytes] = field(default_factory=dict)
    load_per_core: float = 0.0
    is_error: bool = False
    history: bytes = b""
    findings: tuple[Finding, ...] = ()

    @property
    def passed(self) -> bool:
        """Whether every guarantee held."""
        return bool(self.verdicts) and all(verdict.passed for verdict in self.verdicts)


def run_scenario(
    scenario: Scenario,
    stage: Stage,
    seed: int,
    progress: Progress,
    on_fault_end: Callable[[Event, Sequence[Attempt]], None] = lambda _event, _attempts: None,
) -> RunResult:
    """Run a scenario on a stage.

    Args:
        scenario: The faults and the load.
        stage: The system under test.
        seed: Makes the clients' random choices reproducible.
        progress: Receives warnings about data that could not be cleaned up.
        on_fault_end: Called after each planned fault ends, with all requests completed so far.

    Raises:
        FaultError: A fault could not be injected or cleared, or a proxy has died. There is no
            verdict.
        ChaosError: The server was unusable at the start, or never came back.
    """
    bucket = f"chaos-{secrets.token_hex(6)}"
    connection = stage.target.connection()
    # An external cluster is tested through its first node only.
    endpoints = stage.target.endpoints[: len(stage.proxies) or None]
    direct_clients = [
        connect(connection, endpoint, has_sdk_checksums=scenario.load.has_sdk_checksums)
        for endpoint in endpoints
    ]
    direct_client = direct_clients[0]
    try:
        with creating_bucket(connection, bucket, progress):
            direct_client.create_bucket(Bucket=bucket, **bucket_location(connection.s3_region))
    except (ClientError, BotoCoreError) as error:
        raise ChaosError(f"cannot create a bucket at {stage.target.endpoint}: {error}") from error
    try:
        if scenario.load.is_versioned and (
            versioning_error := _try_enable_versioning(connection, bucket)
        ):
            reason = f"needs {Requirement.VERSIONS}, but this server responds {versioning_error}"
            return RunResult(scenario, seed, skipped=reason)
        if Requirement.DEPLOYMENT in scenario.needs:
            await_bucket(direct_clients, bucket, is_versioned=scenario.load.is_versioned)
        return _run_and_evaluate(scenario, stage, direct_clients, bucket, seed, on_fault_end)
    finally:
        if scenario.needs >= {Requirement.STACK, Requirement.DEPLOYMENT}:
            remove_replicated_bucket(connection, direct_clients, bucket, progress)
        else:
            remove_bucket(connection, bucket, progress)


def _run_and_evaluate(
    scenario: Scenario,
    stage: Stage,
    direct_clients: Sequence[S3Client],
    bucket: str,
    seed: int,
    on_fault_end: Callable[[Event, Sequence[Attempt]], None],
) -> RunResult:
    connection = stage.target.connection()
    clients = Clients(
        stage.client_target.connection(),
        stage.client_endpoints,
        bucket,
        scenario.load,
        seed,
        stage.route,
    )
    old_objects = _write_old_objects(scenario, connection, direct_clients, bucket, seed)
    watched = None
    if scenario.rebalance is not None:
        watched = WatchedObjects(stage.cluster, bucket, scenario.rebalance)
        watched.write()

    measures_loss = Requirement.DEPLOYMENT in scenario.needs and not scenario.needs.isdisjoint(
        {Requirement.FRONT, Requirement.STACK}
    )

    def check_before_recovery(_: Fault) -> None:
        records = clients.records
        if watched is not None:
            watched.await_moves()
        elif measures_loss and records.lost_writes is None:
            acknowledged = list(records.versions.writes)
            # The first region is the one that fails.
            replicated = {
                version for client in direct_clients[1:] for version in versions_of(client, bucket)
            }
            records.lost_writes = [
                write for write in acknowledged if (write.key, write.version_id) not in replicated
            ]
            records.divergence_count = len(records.lost_writes)
        elif Requirement.DEPLOYMENT in scenario.needs and not measures_loss:
            records.divergence_count = count_differences(direct_clients, bucket, PREFIX)

    stage.check()
    with ExitStack() as running:
        running.enter_context(old_objects.writing(_old_object_clients(stage, running)))
        clients.start()
        running.callback(clients.stop)
        if watched is not None:
            running.enter_context(watched.sampling())
        if scenario.generate_faults is not None:
            events = run_overlapping(scenario.faults, stage, clients)
        else:
            events = _run_fault_schedule(
                scenario,
                stage,
                clients,
                check_before_recovery,
                lambda event: on_fault_end(event, tuple(clients.records.attempts)),
            )
        # Keep the full fault-free period even if a step, such as a restart, ran late.
        fault_free_s = scenario.duration_s - max(planned.end_s for planned in scenario.faults)
        _sleep_until(clients, max(event.end_s for event in events) + fault_free_s)
        stage.check()
    clients.check()
    # The charts omit the final reads, because the pause before them would look like an outage.
    attempts = tuple(clients.records.attempts)

    def is_responding() -> bool:
        with suppress(ClientError, BotoCoreError):
            for direct_client in direct_clients:
                direct_client.list_objects_v2(Bucket=bucket)
            return True
        return False

    poll(is_responding, timeout_s=_READY_TIMEOUT_S)  # The final reads report any problem.
    with closing(retrying_client(connection)) as client:
        old_objects.complete_uploads(client, _UPLOAD_TIMEOUT_S)
    load = scenario.load
    if Requirement.DEPLOYMENT in scenario.needs:
        clients.records.convergence = await_convergence(
            direct_clients, bucket, scenario.hypothesis.convergence_max_s
        )
        load = replace(load, is_versioned=False)  # All versions have been read already.
    if watched is not None:  # Nodes may have joined.
        direct_clients = [connect(connection, target.endpoint) for target in stage.cluster.targets]
    for direct_client in direct_clients:
        clients.read_all(direct_client, bucket, load)
    with ExitStack() as stack:
        nodes = (stage.target.connection(endpoint=one.meta.endpoint_url) for one in direct_clients)
        readers = [stack.enter_context(closing(retrying_client(node))) for node in nodes]
        old_verdict = old_objects.check(readers)
    redundancy: tuple[Verdict, ...] = ()
    if watched is not None:
        watched.check_at_end(keys_of(load))
        redundancy = check_redundancy(watched.observations, stage.cluster.problems)
    elif Requirement.CLUSTER in scenario.needs:
        clients.records.spare_replicas = await_spare_replicas(
            stage.group, direct_clients, bucket, clients.records.final_values
        )
    durability, *others = evaluate(scenario, clients.records, events)
    verdicts = (durability, old_verdict, *others, *redundancy)
    logs = {} if all(verdict.passed for verdict in verdicts) else _node_logs(scenario, stage)
    load_per_core = os.getloadavg()[0] / (os.cpu_count() or 1)
    return RunResult(
        scenario,
        seed,
        verdicts,
        tuple(events),
        attempts,
        logs=logs,
        load_per_core=load_per_core,
        history=history_file(clients.records, events),
    )


def _write_old_objects(
    scenario: Scenario,
    connection: Connection,
    direct_clients: Sequence[S3Client],
    bucket: str,
    seed: int,
) -> OldObjects:
    old_objects = OldObjects(bucket, seed, is_versioned=scenario.load.is_versioned)
    with closing(retrying_client(connection)) as client:
        old_objects.write_before(client)
    if Requirement.DEPLOYMENT in scenario.needs and not poll(
        lambda: not count_differences(direct_clients, bucket), timeout_s=_READY_TIMEOUT_S
    ):
        raise ChaosError(
            f"no fault was injected, because new objects did not reach all regions within "
            f"{_READY_TIMEOUT_S:g} s. Run `rucket geo status` to check replication."
        )
    return old_objects


def _old_object_clients(stage: Stage, stack: ExitStack) -> list[S3Client]:
    """Connect in the same way as the workload, so that the faults affect these clients too."""
    connection = stage.client_target.connection()
    return [
        stack.enter_context(closing(connect(connection, url, stage.route, has_sdk_checksums=False)))
        for url in stage.client_endpoints
    ]


def _node_logs(scenario: Scenario, stage: Stage) -> dict[str, bytes]:
    if scenario.rebalance is not None:
        return stage.cluster.logs()
    if Requirement.CLUSTER in scenario.needs:
        return {member_name(n): member.log for n, member in enumerate(stage.group.members)}
    return {}


def _try_enable_versioning(connection: Connection, bucket: str) -> str:
    """Enable versioning on a bucket. Return an error message, or an empty string on success."""
    try:
        with closing(retrying_client(connection)) as client:
            enable_versioning(client, bucket)
            response = client.put_object(Bucket=bucket, Key="kept")
    except ClientError as error:
        code = error.response["Error"]["Code"]
        if cause_of(error) in {Cause.THROTTLED, Cause.SERVER_ERROR}:
            raise ChaosError(f"cannot enable versioning on the server: {error}") from error
        return code or "with an error"
    except BotoCoreError as error:
        raise ChaosError(f"cannot enable versioning on the server: {error}") from error
    return (
        "" if response.get("VersionId") else "successfully, but returns no version id for a write"
    )


def _run_fault_schedule(
    scenario: Scenario,
    stage: Stage,
    clients: Clients,
    before_repair: Callable[[Fault], None] = lambda _: None,
    on_fault_end: Callable[[Event], None] = lambda _: None,
) -> list[Event]:
    """Inject and clear each fault on schedule. All faults are cleared even after an error.

    If clearing a fault takes longer than planned, the following steps are delayed by the same
    amount.
    """
    steps = sorted(
        [(planned.start_s, 0, number) for number, planned in enumerate(scenario.faults)]
        + [(planned.end_s, 1, number) for number, planned in enumerate(scenario.faults)]
    )
    started: dict[int, tuple[PlannedFault, float, float]] = {}
    events: list[Event] = []
    delay_s = 0.0
    try:
        for at_s, phase, number in steps:
            _sleep_until(clients, at_s + delay_s)
            if phase == 0:
                planned = scenario.faults[number]
                started_s = clients.now_s()
                planned.fault.begin(stage)
                started[number] = (planned, started_s, clients.now_s())
            else:
                planned, started_s, active_s = started[number]
                before_repair(planned.fault)
                del started[number]
                repair_start_s = clients.now_s()
                planned.fault.end(stage)
                ended_s = clients.now_s()
                events.append(
                    Event(planned.fault.name, started_s, repair_start_s, ended_s, active_s=active_s)
                )
                on_fault_end(events[-1])
                delay_s = max(delay_s, ended_s - at_s)
    finally:
        with interrupts_deferred():
            for planned, *_ in started.values():
                with suppress(PlatformError):
                    planned.fault.end(stage)
    return events


def _sleep_until(clients: Clients, at_s: float) -> None:
    remaining_s = at_s - clients.now_s()
    if remaining_s > 0:
        time.sleep(remaining_s)
