"""Each mode survives a heavy load in a cgroup that has exactly its stated minimum of memory."""

import os
import re
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.hardware.cpu_groups import prefix_for
from loadtests.bench.hardware.memory_groups import memory_group
from rucket.config.default_sizes import MemoryShare
from tests.support.clients import boto_client
from tests.support.polling import wait_until
from tests.support.server import rucket_command, start_together
from tests.support.store_modes import servers_of

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

_MIB = 1024 * 1024
_CLIENT_COUNT = 64
_INLINE_COUNT = 32
"""With all clients, these objects fill the smallest Raft log and the smallest caches."""
_TIMEOUT_S = 600


def _limit(server, limit_bytes, name, stack):
    group = stack.enter_context(memory_group(limit_bytes, name))
    for file in ("memory.swappiness", "memory.swap.max"):
        if (group / file).exists():
            (group / file).write_text("0")
    server.command = (*prefix_for(group), *rucket_command())
    server.config["logging"]["log_requests"] = False
    return group


def _anonymous_mib(group):
    """The memory that the kernel cannot reclaim, in either version of cgroups."""
    sizes = re.findall(r"(?m)^(?:rss|anon|shmem) (\d+)$", (group / "memory.stat").read_text())
    return sum(map(int, sizes)) // _MIB


def _pids(servers):
    return {each.pid for server in servers for each in server.processes()}


def _write_and_read(client, key, body):
    """Repeats a request that the server sheds, which a small server is allowed to do."""
    name, patience = {"Bucket": "files", "Key": key}, {"retry_on": (BotoCoreError, ClientError)}
    wait_until(lambda: client.put_object(**name, Body=body), key, _TIMEOUT_S, **patience)

    def read():
        return client.get_object(**name)["Body"].read()

    assert wait_until(read, key, _TIMEOUT_S, **patience) == body


@pytest.mark.timeout(3 * _TIMEOUT_S)
@pytest.mark.parametrize(
    ("mode", "node_count", "worker_count"),
    [
        ("server", 1, 1),
        ("server", 1, 4),
        ("regions", 1, 1),
        ("cluster", 1, 1),
        ("database", 1, 1),
        (4, 3, 3),
        (8, 5, 5),
    ],
)
def test_no_process_is_killed_at_the_stated_minimum(tmp_path, mode, node_count, worker_count):
    is_cluster = mode in ("cluster", "database")
    share = MemoryShare(worker_count, node_count, int(mode == "regions"), is_cluster)
    limit_bytes = share._needed_bytes()
    body = os.urandom(8 * _MIB)
    with ExitStack() as stack:
        servers = servers_of(mode, tmp_path, stack)
        groups = [_limit(each, limit_bytes, str(n), stack) for n, each in enumerate(servers)]
        for server in servers:
            server.config["server"]["workers"] = worker_count
        start_together(servers, stack, _TIMEOUT_S)
        # One server receives all requests, and also stores its share of the data.
        client = boto_client(servers[0], "s3", config=Config(max_pool_connections=_CLIENT_COUNT))
        wait_until(lambda: client.create_bucket(Bucket="files"), retry_on=(ClientError,))
        pids, peak_mib = _pids(servers), 0

        def fill(number):
            for each in range(_INLINE_COUNT):
                _write_and_read(client, f"{number}/{each}", body[:8000])

        def transfer(number):
            _write_and_read(client, str(number), body)

        with ThreadPoolExecutor(_CLIENT_COUNT) as pool:
            for work in (fill, transfer):
                jobs = [pool.submit(work, number) for number in range(_CLIENT_COUNT)]
                while wait(jobs, 0.05).not_done:
                    peak_mib = max(peak_mib, *map(_anonymous_mib, groups))
                for job in jobs:
                    job.result()

        print(f"{mode}: the peak was {peak_mib} of {limit_bytes // _MIB} MiB")
        assert pids <= _pids(servers), "the kernel has killed a process"
        for server in servers:
            assert "the memory limit is too low" not in server.log_path.read_text()
