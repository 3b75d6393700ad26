"""Parallel transfers under real cgroup limits, and the failover from a dead or frozen node.

    python -m tests.benchmarks.scarce_resources 1x4 1x8 3x1 --cores 0 0.25
    python -m tests.benchmarks.scarce_resources 1x4 1x8 --cores 1 --memory-mib 1024 --reads
    python -m tests.benchmarks.scarce_resources 1x8 --crowded 2
    python -m tests.benchmarks.scarce_resources 3x1 --failover

A layout is NODESxDISKS. Each node gets the limits, and 0 cores means no limit. Needs root.
"""

import argparse
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.hardware.cpu_groups import cpu_groups
from tests.support.clients import boto_client
from tests.support.cluster import Cluster
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.server import rucket_command, start_together

_MIB = 1024 * 1024
_KUBERNETES_PERIOD_US = 100_000
_BUSY_COMMAND = sys.executable, "-c", f"import os\nwhile os.getppid() == {os.getpid()}: pass"
_CROWDED_NICENESS = 19
_FAILURES = (BotoCoreError, ClientError)


def _memory_group(stack, name, limit_mib):
    """Returns a command prefix for a new cgroup below this process's own, which has no swap."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().split())
    if "memory" in groups:
        group = Path(f"/sys/fs/cgroup/memory{groups['memory']}", name)
        limits = {"memory.limit_in_bytes": limit_mib * _MIB, "memory.swappiness": 0}
    else:
        raise SystemExit("--memory-mib needs cgroup v1. On v2, use `systemd-run -p MemoryMax=`")
    group.mkdir()
    stack.callback(wait_until, lambda: group.rmdir() or True, retry_on=(OSError,))
    for file, value in limits.items():
        (group / file).write_text(str(value))
    return "sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")


def _start(stack, layout, cores, options):
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    node_count, disk_count = map(int, layout.split("x"))
    if node_count == 1:
        paths = [directory / f"data{number}" for number in range(disk_count)]
        servers = [machine_on(directory, paths, storage={"assume_separate_disks": True})]
    else:
        names = [f"node-{number}" for number in range(node_count)]
        servers = list(Cluster(directory, names=names).servers.values())
    groups = stack.enter_context(cpu_groups(node_count))
    for number, (server, group) in enumerate(zip(servers, groups, strict=True)):
        group.limit(cores or None, _KUBERNETES_PERIOD_US)
        prefix = group.command_prefix
        if options.memory_mib:
            prefix += _memory_group(stack, f"rucket-{os.getpid()}-{number}", options.memory_mib)
        server.command = (*prefix, *(options.program or rucket_command()))
        server.config["logging"]["log_requests"] = False
        server.config["server"].pop("workers")
        server.config.get("cluster", {}).pop("local_reads", None)
    start_together(servers, stack, 600)
    if options.log:
        stack.callback(lambda: options.log.write_text("".join(it.log_tail(9999) for it in servers)))
    return servers


def _crowd(stack, servers, count):
    """Makes the servers share one core with busy programs that have a higher priority."""
    core = {max(os.sched_getaffinity(0))}
    for _ in range(count):
        # The scheduler may share a core between sessions first, and between their threads next.
        busy = stack.enter_context(subprocess.Popen(_BUSY_COMMAND, start_new_session=True))
        stack.callback(busy.kill)
        os.sched_setaffinity(busy.pid, core)
    for thread in (it for each in servers for one in each.processes() for it in one.threads()):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(thread.id, core)
            os.setpriority(os.PRIO_PROCESS, thread.id, _CROWDED_NICENESS)


def _cpu_s(servers):
    return sum(sum(it.cpu_times()[:4]) for server in servers for it in server.processes())


def _transfer(stack, servers, options):
    retries = {"mode": "legacy"}  # This default of the SDK makes five attempts.
    config = Config(max_pool_connections=options.clients, retries=retries)
    clients = [boto_client(server, "s3", config=config) for server in servers]
    body = os.urandom(int(options.size_mib * _MIB))
    wait_until(lambda: clients[0].create_bucket(Bucket="files"), retry_on=_FAILURES)

    if options.crowded:
        _crowd(stack, servers, options.crowded)
    retried, finished_s = Counter(), []

    def note_failure(response, caught_exception, **_):
        if caught_exception or "Error" in response[1]:
            retried[
                type(caught_exception).__name__
                if caught_exception
                else response[1]["Error"]["Message"]
            ] += 1

    for client in clients:
        client.meta.events.register_first("needs-retry.s3", note_failure)

    def work(number):
        client, name = clients[number % len(clients)], {"Bucket": "files", "Key": str(number)}
        try:
            client.put_object(**name, Body=body)
            if options.reads:
                assert client.get_object(**name)["Body"].read() == body
        except _FAILURES as error:
            return str(error)[-100:]
        finished_s.append(time.perf_counter() - started_s)
        return "ok"

    pids = {each.pid for server in servers for each in server.processes()}
    before_s, started_s, peak_bytes = _cpu_s(servers), time.perf_counter(), 0
    with ThreadPoolExecutor(options.clients) as pool:
        jobs = [pool.submit(work, number) for number in range(options.clients)]
        while not all(each.done() for each in jobs):
            peak_bytes = max(peak_bytes, servers[0].pss_bytes() if options.memory_mib else 0)
            time.sleep(0.3)
    outcomes = Counter(each.result() for each in jobs)
    ended_count = len(pids - {each.pid for server in servers for each in server.processes()})
    print(
        f"{dict(outcomes)} in {time.perf_counter() - started_s:.0f} s, with "
        f"{_cpu_s(servers) - before_s:.1f} CPU seconds. {ended_count} processes ended."
        f" Median: {statistics.median(finished_s or [0]):.0f} s."
        + f" Peak: {peak_bytes // _MIB} MiB." * bool(peak_bytes)
        + f" Failed attempts: {dict(retried)}" * bool(retried)
    )
    return not ended_count and set(outcomes) == {"ok"}


def _fail_over(servers, number):
    """Prints the longest PUT and GET through one node while each other node is struck in turn."""
    client, body = boto_client(servers[0], "s3"), os.urandom(2 * _MIB)
    wait_until(lambda: client.create_bucket(Bucket=f"files-{number}"), retry_on=_FAILURES)
    name, longest = {"Bucket": f"files-{number}", "Key": "key"}, []
    for victim in servers[1:]:
        client.put_object(**name, Body=body)
        time.sleep(8)  # The failure detectors settle.
        processes, durations_s = victim.processes(), []
        for each in processes:
            each.send_signal(number)
        until_s = time.perf_counter() + 8
        while (started_s := time.perf_counter()) < until_s:
            client.put_object(**name, Body=body)
            client.get_object(**name)["Body"].read()
            durations_s.append(time.perf_counter() - started_s)
        longest.append(f"{max(durations_s):.1f} s")
        for each in processes:
            with suppress(Exception):
                each.send_signal(signal.SIGCONT)
        if number == signal.SIGKILL:
            victim.kill()
            victim.start(ready_timeout_s=600)
    print(f"{number.name}: longest pauses {', '.join(longest)}.", end=" ")


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("layouts", nargs="+")
    parser.add_argument("--cores", type=float, nargs="+", default=[0])
    parser.add_argument("--memory-mib", type=int)
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--size-mib", type=float, default=8)
    parser.add_argument("--reads", action="store_true", help="read each object back")
    parser.add_argument("--crowded", type=int, help="the number of competing busy programs")
    parser.add_argument("--failover", action="store_true")
    parser.add_argument("--program", nargs="+", help="the command of another Rucket")
    parser.add_argument("--log", type=Path, help="a file for the logs of the last run")
    options, has_passed = parser.parse_args(), True
    for layout in options.layouts:
        for cores in options.cores:
            print(f"{layout} with {cores or 'all'} cores: ", end="", flush=True)
            with ExitStack() as stack:
                servers = _start(stack, layout, cores, options)
                if options.failover:
                    _fail_over(servers, signal.SIGSTOP)
                    _fail_over(servers, signal.SIGKILL)
                    print()
                else:
                    has_passed &= _transfer(stack, servers, options)
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
