"""The resource metrics, from files in the kernel's formats."""

import os

import pytest

from rucket.observe.metrics.metric_memory import MetricMemory, ServerProcess
from rucket.observe.metrics.resource_metrics import ResourceMetrics

TICKS, PAGE = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE")
FILES = {
    "proc/stat": "cpu 1 2 3\nbtime 1000\nprocesses 7\n",
    "proc/7/stat": f"7 (a) b) S 1 1 1 0 1 0 5 6 7 8 {2 * TICKS} {TICKS} 9 9 20 0 1 0 {5 * TICKS} 1",
    "proc/7/statm": "900 50 20 1 0 40 0\n",
    "proc/self/net/netstat": "TcpExt: A\nTcpExt: 1\nIpExt: X InOctets OutOctets\nIpExt: 1 30 40\n",
    "proc/self/net/snmp6": "Ip6InReceives\t9\nIp6InOctets\t3\nIp6OutOctets\t4\n",
    "proc/self/ns/net": "",
    "proc/sys/kernel/random/boot_id": "abc\n",
    "sys/block/sdb/stat": "  11 1 4 9   22 2 6 9 0 9 9\n",
}


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    number = tmp_path.stat().st_dev
    link = tmp_path / f"sys/dev/block/{os.major(number)}:{os.minor(number)}"
    link.parent.mkdir(parents=True)
    link.symlink_to("../../block/sdb")
    return tmp_path


def collect(root):
    processes = [ServerProcess("gateway", "gateway-0", 7), ServerProcess("node", "node", 8)]
    paths = [str(root), str(root / "proc"), str(root / "missing")]
    metrics = ResourceMetrics(lambda: processes, lambda: paths, lambda: 0.5, root)
    samples = [sample for metric in metrics.collect() for sample in metric.samples]
    found = {" ".join((one.name, *one.labels.values())): one.value for one in samples}
    assert len(found) == len(samples)
    return found


def test_each_process_and_each_disk_has_one_series(root):
    assert collect(root) == {
        "process_cpu_seconds_total gateway gateway-0": 3,
        "process_start_time_seconds gateway gateway-0": 1005,
        "process_resident_memory_bytes gateway gateway-0": 50 * PAGE,
        "rucket_process_anonymous_memory_bytes gateway gateway-0": 30 * PAGE,
        "rucket_disk_operations_total sdb read": 11,
        "rucket_disk_operations_total sdb write": 22,
        "rucket_disk_bytes_total sdb read": 2048,
        "rucket_disk_bytes_total sdb write": 3072,
        "process_network_receive_bytes_total": 33,
        "process_network_transmit_bytes_total": 44,
        f"rucket_host_info abc {(root / 'proc/self/ns/net').stat().st_ino}": 1,
        "rucket_cpu_limit_cores": 0.5,
    }


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("content", [None, "", "x y"])
def test_an_unreadable_value_is_omitted_instead_of_zero(root, name, content):
    if content is None:
        (root / name).unlink()
    else:
        (root / name).write_text(content)

    found = collect(root)

    assert all(found.values())
    assert found["rucket_cpu_limit_cores"] == 0.5


def test_a_kernel_without_ipv6_still_reports_its_traffic(root):
    (root / "proc/self/net/snmp6").unlink()

    assert collect(root)["process_network_receive_bytes_total"] == 30


def test_an_empty_slot_has_no_process():
    assert MetricMemory(["node"]).processes() == [("supervisor", "supervisor", os.getpid())]
