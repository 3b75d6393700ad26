"""The gate for large reads on one machine. It counts reads and bytes, and measures no time."""

import random
import re
from collections import Counter
from contextlib import contextmanager

import pytest

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.machine import machine_on
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
DATA = random.Random(1).randbytes(8 * MIB)
WAIT_S = 90.0


@contextmanager
def _machine(tmp_path, **config):
    """Yields a server with 2+2 coding that stores `DATA`, and a function that reads the data."""
    disks = [tmp_path / f"disk{number}" for number in range(4)]
    for disk in disks:
        disk.mkdir()
    server = machine_on(tmp_path, disks, storage={"assume_separate_disks": True}, **config)

    def read():
        # A new connection may reach another node.
        assert client_of(server).get_object(Bucket="bulk", Key="key")["Body"].read() == DATA

    server.start(ready_timeout_s=WAIT_S)
    try:
        client_of(server).create_bucket(Bucket="bulk")
        client_of(server).put_object(Bucket="bulk", Key="key", Body=DATA)
        wait_until(lambda: len(_fragments(tmp_path)) == 4, server.log_tail, WAIT_S)
        yield server, read
    finally:
        server.kill()


def _fragments(tmp_path):
    return list(tmp_path.glob("disk*/blobs_*/f*/**/b3" + "?" * 30))


def _results(server):
    counts, pattern = Counter(), r'^rucket_direct_reads_total{.*result="(\w+)".*} (\S+)$'
    for result, count in re.findall(pattern, server.metrics(), re.MULTILINE):
        counts[result] += float(count)
    return +counts


def test_large_reads_stay_within_their_budget_and_damage_is_still_repaired(tmp_path):
    with _machine(tmp_path) as (server, read):

        def read_results():
            before = _results(server)
            for _ in range(4):
                read()
            return _results(server) - before

        def is_within_budget():
            """Each GET needs two runs of two fragments. A busy machine may cause hedged reads."""
            results = read_results()
            return set(results) == {"ok"} and results["ok"] <= 4 * 2 * 2

        wait_until(is_within_budget, lambda: str(_results(server)), WAIT_S)

        (path,) = [each for each in _fragments(tmp_path) if DATA[:64] in each.read_bytes()]
        intact = path.read_bytes()
        with path.open("r+b") as file:
            file.seek(MIB)
            file.write(b"damage")
        wait_until(lambda: read_results()["damaged"], server.log_tail, WAIT_S)

        def is_repaired():
            started = run_rucket("admin", "job", "start", "scrub", "-c", str(server.config_path))
            assert started.returncode == 0, started.stderr
            return path.read_bytes() == intact

        wait_until(is_repaired, server.log_tail, WAIT_S, 3)
        wait_until(is_within_budget, lambda: str(_results(server)), WAIT_S)


def test_a_machine_without_direct_reads_serves_large_objects_over_standard_tls(tmp_path):
    config = {"machine": {"direct_reads": False}, "cluster": {"tls_only": True}}
    with _machine(tmp_path, **config) as (server, read):
        for _ in range(6):
            read()

        assert not _results(server)
