"""The rules that the server evaluates agree with the Prometheus alerts."""

from __future__ import annotations

import re

import pytest
import yaml

from docs.generators import alerts
from docs.generators.metrics_page import metrics
from rucket.config.settings import Settings
from rucket.observe.problems.metric_conditions import ASSUMED_SCRUB_CYCLE_S
from rucket.observe.problems.problem_rules import (
    NEEDS_PROMETHEUS,
    NODE_DOWN,
    RULES,
    SETTINGS_DIFFER,
)
from rucket.observe.problems.problem_watch import MonitorState, ProblemMonitor
from rucket.observe.problems.readings import Readings
from rucket.observe.problems.runbooks import DATABASE_RUNBOOKS, RUNBOOKS
from tests.support.paths import REPOSITORY

_FILE = REPOSITORY / "platform" / "monitoring" / "alerts.yaml"
_ALERTS = {
    rule["alert"]: rule
    for group in yaml.safe_load(_FILE.read_text())["groups"]
    for rule in group["rules"]
}
_RULES = {rule.name: rule for rule in RULES}
_LABELS = {metric.name: metric.labels for metric in metrics()}
_NOW_S = 1_800_000_000
_DAY_S = 86400

_CASES: dict[str, list[tuple[str, float, float]]] = {
    "ProcessMissing": [("process_up role=node", 1, 0)],
    "InternalErrors": [("errors_total code=InternalError", 0, 1)],
    "RequestsShed": [("requests_total operation=Shed", 0, 1)],
    "CertificateExpiring": [
        ("certificate_expiry_timestamp_seconds", _NOW_S + 14 * _DAY_S, _NOW_S + 14 * _DAY_S)
    ],
    "CertificateExpired": [("certificate_expiry_timestamp_seconds", _NOW_S + 1, _NOW_S + 1)],
    "DiskSlow": [("storage_sync_probe_seconds", 0.2, 0.21)],
    "NodeSlow": [("cluster_node_slow", 0, 1)],
    "DeviceFailed": [("storage_device_state state=lost", 0, 1)],
    "DeviceHanging": [("storage_device_hanging", 0, 1)],
    "DeviceNearlyFull": [
        ("storage_device_free_bytes", 15, 14),
        ("storage_device_used_bytes", 85, 86),
    ],
    "DeviceFull": [("storage_device_free_bytes", 3, 2), ("storage_device_used_bytes", 97, 98)],
    "GarbageOld": [("garbage_oldest_age_seconds", 7 * 3600, 7 * 3600 + 1)],
    "JobPaused": [("job_paused job=repair", 0, 1)],
    "BackupFailing": [("job_held_seconds job=backup reason=failing", 0, 1)],
    "RegionUnreachable": [("region_link_broken state=unreachable", 0, 1)],
    "RegionRefusesChanges": [("region_link_broken state=refused", 0, 1)],
    "RegionCatchingUp": [("region_catching_up", 0, 1)],
    "SettingsConflict": [("region_setting_conflicts", 0, 1)],
    "JobHeld": [("job_held_seconds reason=failing", 15, 16)],
    "LifecycleWaiting": [("lifecycle_waiting_seconds", 3600, 3601)],
    "DeviceUndrainable": [("storage_device_undrainable", 0, 1)],
    "DataDirectoryFull": [("storage_data_directory_full", 0, 1)],
    "DamageFound": [("scrub_errors_total", 0, 1)],
    "ScrubLate": [("scrub_last_cycle_completed_timestamp_seconds", _NOW_S - 14 * _DAY_S, 1)],
    "ScrubTooSlow": [("scrub_cycle_duration_ratio", 1, 1.01)],
    "CheckpointsFail": [("checkpoint_failed_total", 0, 1)],
    "DatabaseUnavailable": [("database_available", 1, 0)],
    "DatabaseConnectionsExhausted": [("database_errors_total cause=exhausted", 0, 1)],
    "LeaderMissing": [("cluster_has_leader", 1, 0)],
    "QuorumOutOfReach": [("cluster_voters_in_reach", 3, 2), ("cluster_voters", 5, 5)],
    "VoterOutOfReach": [("cluster_voters_in_reach", 5, 4), ("cluster_voters", 5, 5)],
    "NodeOutOfReach": [("cluster_node_in_reach", float("nan"), 0)],
    "NodeNotReady": [("cluster_is_ready", 1, 0)],
    "NodeBehind": [("cluster_behind_entries", 10000, 10001)],
    "NodeClockWrong": [("cluster_clock_deviation_seconds", 0.5, -0.6)],
    "ConnectionsRefused": [("cluster_refused_connections_total", 0, 1)],
    "ReplicasMissing": [("repair_missing_blobs", 0, 1)],
    "RedundancyExhausted": [("cluster_redundancy_exhausted", 0, 1)],
    "FragmentsUnfit": [("repair_unfit_blobs", 0, 1)],
    "BlobsLost": [("repair_unrecoverable_blobs", 0, 1)],
    "RegionBehind": [("replication_lag_seconds", 300, 301)],
    "OutageFillsDevice": [
        ("region_held_buckets", 0, 1),
        ("storage_device_free_bytes", 39, 39),
        ("storage_device_used_bytes", 61, 61),
    ],
    "RegionsDiffer": [("region_comparison_differences", 0, 1)],
    "RegionDataLost": [("region_lost_versions", 0, 1)],
    "RegionComparisonOverdue": [("region_comparison_timestamp_seconds", _NOW_S - 2 * _DAY_S, 0)],
    "RootKeysDiffer": [("region_root_key_differs", 0, 1)],
    "RegionBlocksChanges": [("region_blocks_changes", 0, 1)],
    "RegionOutdated": [("region_outdated", 0, 1)],
    "RegionClockWrong": [("hlc_ahead_seconds", 1, 1), ("hlc_waits_total", 0, 1)],
    "ClockJumped": [("clock_jump_seconds", 0, 900)],
    "LogAhead": [("log_ahead_seconds", 900, 901)],
    "BucketReplicationBehind": [("bucket_replication_lag_seconds", 900, 901)],
    "BucketReplicationFailed": [("bucket_replication_failed_total", 0, 1)],
    "EventsLost": [("events_lost_records_total", 0, 1)],
    "EventsBehind": [("events_backlog_records", 5, 6)],
    "NotificationsLost": [("notification_last_loss_timestamp_seconds", _NOW_S - 3600, _NOW_S)],
    "NotificationsDelayed": [("notification_oldest_event_age_seconds", 300, 301)],
    "NotificationsSetAside": [("notification_set_aside_events", 0, 1)],
    "NotificationsRefused": [("notification_refused_total", 0, 1)],
    "DevicesUnprotected": [("storage_unprotected_devices", 0, 4)],
    "RoleTrustsAnyRepository": [("role_trusts_any_repository", 0, 1)],
    "DeclarationNotInForce": [("declaration_not_in_force", 0, 1)],
    "GrantNamesNobody": [("grant_names_nobody", 0, 1)],
    "AuditRecordsDropped": [("audit_records_dropped_total", 0, 1)],
    "AuditChangesWait": [("audit_oldest_change_age_seconds", 600, 601)],
    "AccessLogLinesLost": [("access_log_lines_total outcome=dropped", 0, 1)],
    "AccessLogsWait": [("access_log_waiting_seconds", 900, 901)],
    "MasterKeyMissing": [("encryption_missing_master_keys", 0, 1)],
    "BucketQuotaNearlyReached": [
        ("bucket_quota_used_bytes", 89, 90),
        ("bucket_quota_limit_bytes", 100, 100),
    ],
    "ImportBlocksBucket": [("bucket_import_running", 0, 1)],
    "BackupOverdue": [
        ("backup_interval_seconds", _DAY_S, _DAY_S),
        ("backup_last_completed_timestamp_seconds", _NOW_S - 2 * _DAY_S, 0),
    ],
}
"""For each rule, the metrics with their last acceptable value and a value that is a problem."""


def _readings(*values: tuple[str, float]) -> Readings:
    found = {f"process_up role={role}": 1.0 for role in ("gateway", "node", "maintenance")}
    series = []
    for text, value in (found | dict(values)).items():
        name, *pairs = f"rucket_{text}".split()
        labels = dict.fromkeys(_LABELS[name], "x") | dict(each.split("=") for each in pairs)
        series.append((name, labels, value))
    return Readings(series)


def _watch() -> ProblemMonitor:
    return ProblemMonitor("one", 7 * _DAY_S, MonitorState(_NOW_S * 1000))


def _states(watch: ProblemMonitor, after_s: float, *values: tuple[str, float]) -> dict[str, bool]:
    problems = watch.evaluate(_readings(*values), round((_NOW_S + after_s) * 1000))
    return {each.name.removeprefix("Rucket"): each.is_confirmed for each in problems}


def test_every_alert_is_evaluated_or_has_a_reason_why_it_needs_prometheus() -> None:
    of_servers = [name for name in _ALERTS if not name.startswith("RucketCanary")]
    assert sorted([*_RULES, NODE_DOWN, SETTINGS_DIFFER, *NEEDS_PROMETHEUS]) == sorted(of_servers)
    assert RUNBOOKS.keys() == {*_RULES, NODE_DOWN, SETTINGS_DIFFER}
    assert {f"Rucket{name}" for name in _CASES} == _RULES.keys()


@pytest.mark.parametrize("name", _CASES)
def test_a_rule_has_the_metrics_limit_severity_and_delay_of_its_alert(name: str) -> None:
    rule, alert, case = _RULES[f"Rucket{name}"], _ALERTS[f"Rucket{name}"], _CASES[name]
    delay = alert.get("for", "0s")
    assert rule.hold_s == int(delay[:-1]) * {"s": 1, "m": 60, "h": 3600}[delay[-1]]
    assert rule.severity == alert["labels"]["severity"]
    assert all(f"rucket_{metric.split()[0]}" in alert["expr"] for metric, _, _ in case)

    watch = _watch()
    assert name not in _states(watch, 0, *((metric, good) for metric, good, _ in case))
    found = _states(watch, 10, *((metric, bad) for metric, _, bad in case))
    assert found[name] == (rule.hold_s == 0)


def test_a_problem_is_confirmed_only_after_it_has_lasted_without_a_break() -> None:
    watch, bad = _watch(), ("cluster_has_leader", 0)

    assert _states(watch, 0, bad) == {"LeaderMissing": False}
    assert _states(watch, 50, ("cluster_has_leader", 1)) == {}
    assert _states(watch, 60, bad) == {"LeaderMissing": False}
    assert _states(watch, 119, bad) == {"LeaderMissing": False}
    assert _states(watch, 120, bad) == {"LeaderMissing": True}


def test_a_database_outage_is_reported_with_its_error_instead_of_its_effects() -> None:
    readings = _readings(
        ("database_available operation=read", 0), ("cluster_has_leader", 0), ("cluster_is_ready", 0)
    )

    (problem,) = _watch().evaluate(readings, _NOW_S * 1000, "No space left on device")

    assert problem.name == "RucketDatabaseUnavailable"
    assert problem.description.endswith("No space left on device")


def test_a_cluster_with_a_database_gets_no_advice_about_raft() -> None:
    embedded_only = "QuorumOutOfReach", "VoterOutOfReach", "NodeBehind", "DatabaseUnavailable"
    cases = (case for name, case in _CASES.items() if name not in embedded_only)
    values = [(metric, bad) for case in cases for metric, _, bad in case]

    problems = _watch().evaluate(_readings(("database_available", 1), *values), _NOW_S * 1000)

    assert DATABASE_RUNBOOKS.keys() <= {each.name for each in problems}
    assert not re.search("Raft|voter|snapshot|cluster recover", repr(problems))


def test_an_increase_is_a_problem_only_during_its_window() -> None:
    watch, errors = _watch(), "errors_total code=InternalError"

    assert _states(watch, 0, (errors, 1), ("errors_total code=NoSuchKey", 9)) == {
        "InternalErrors": True
    }
    assert _states(watch, 599, (errors, 1)) == {"InternalErrors": True}
    assert _states(watch, 600, (errors, 1), ("errors_total code=NoSuchKey", 99)) == {}
    assert _states(watch, 610, (errors, 2)) == {"InternalErrors": True}


def test_a_follower_does_not_report_the_backup_that_only_the_leader_knows() -> None:
    values = ("backup_interval_seconds", 60), ("backup_last_completed_timestamp_seconds", 0)

    assert _states(_watch(), 0, *values, ("cluster_is_leader", 0)) == {}
    assert _states(_watch(), 0, *values, ("cluster_is_leader", 1)) == {"BackupOverdue": False}


def test_a_new_server_has_two_cycles_for_its_first_scrub() -> None:
    watch, never = _watch(), ("scrub_last_cycle_completed_timestamp_seconds", 0)

    assert _states(watch, 14 * _DAY_S, never) == {}
    assert _states(watch, 14 * _DAY_S + 1, never) == {"ScrubLate": False}


def test_a_job_that_frees_space_must_not_be_paused_while_a_disk_is_full() -> None:
    paused = "job_paused job=garbage", 1

    assert _states(_watch(), 0, paused) == {}
    assert _states(_watch(), 0, paused, ("storage_data_directory_full", 1))["JobPaused"]


@pytest.mark.parametrize(
    ("metric", "notice_s"),
    [
        ("storage_sync_probe_seconds", 60),
        ("job_held_seconds reason=failing", 120),
        ("job_held_seconds reason=paused", 1800),
    ],
)
def test_a_condition_of_healthy_stores_is_a_notice_until_it_has_lasted(metric, notice_s) -> None:
    watch, readings = _watch(), _readings((metric, 20))

    found = [watch.evaluate(readings, (_NOW_S + at) * 1000) for at in (0, notice_s - 1, notice_s)]

    assert [problem.severity for (problem,) in found] == ["notice", "notice", "warning"]


def test_the_generated_alerts_and_their_reference_are_current() -> None:
    for file, content in alerts.generated().items():
        assert (alerts.ROOT / file).read_text() == content, "Run `make docs-pages`."


def test_prometheus_assumes_the_default_scrub_cycle() -> None:
    assert Settings().storage.scrub.cycle_days * _DAY_S == ASSUMED_SCRUB_CYCLE_S


def test_a_small_device_is_full_as_soon_as_only_its_reserve_is_left() -> None:
    usage = ("storage_device_free_bytes", 10), ("storage_device_used_bytes", 90)

    assert "DeviceFull" not in _states(_watch(), 0, *usage, ("storage_device_available_bytes", 1))
    assert "DeviceFull" in _states(_watch(), 0, *usage, ("storage_device_available_bytes", 0))
