"""The resource metrics of a real server, compared with what psutil reads."""

import os
import signal

import psutil
from prometheus_client.parser import text_string_to_metric_families

from tests.support.polling import wait_until
from tests.support.server import RucketProcess


def series(server, name):
    families = text_string_to_metric_families(server.metrics())
    return [one for family in families for one in family.samples if one.name == name]


def by_role(server, name):
    return {one.labels["role"]: one.value for one in series(server, name)}


def test_cpu_time_and_memory_are_reported_by_role_and_follow_a_restarted_process(tmp_path):
    with RucketProcess(tmp_path) as server:
        (pid,) = server.pids("node")
        before_s = sum(psutil.Process(pid).cpu_times()[:2])
        cpu_s = by_role(server, "process_cpu_seconds_total")
        after_s = sum(psutil.Process(pid).cpu_times()[:2])

        assert cpu_s.keys() == {"supervisor", "node", "gateway", "maintenance"}
        assert before_s - 0.001 <= cpu_s["node"] <= after_s + 0.001
        assert min(by_role(server, "rucket_process_anonymous_memory_bytes").values()) > 2**20
        assert series(server, "process_network_receive_bytes_total")[0].value > 0

        started_s = by_role(server, "process_start_time_seconds")["node"]
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: by_role(server, "process_start_time_seconds").get("node", 0) > started_s)
