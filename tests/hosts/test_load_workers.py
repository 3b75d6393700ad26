"""Load generators on other machines."""

import sys
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from tests.hosts.deployment import machines_or_skip
from tests.support.load_command import SECRET_KEY, load_command, output_of, run_load
from tests.support.memory_store import memory_store
from tests.support.polling import wait_until

RUCKETCTL = Path(sys.executable).with_name("rucketctl")


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    with closing(machines_or_skip(tmp_path_factory.mktemp("machines"), 2)) as running:
        yield running


@pytest.fixture
def store(machines):
    with memory_store(machines.addresses[0].rpartition(".")[0] + ".1") as server:
        yield server


@pytest.fixture
def run(store, tmp_path):
    return f"run small --endpoint {store.url} --report {tmp_path}/run --objects 8 --rate 40"


def over_ssh(machines):
    return f"--ssh {','.join(machines.addresses)} --remote-command {RUCKETCTL}"


def test_ssh_workers_send_requests_from_their_hosts(machines, store, run):
    sources = set()
    store.intercept = lambda request: sources.add(request.client_address[0])
    run_load(f"{run} {over_ssh(machines)} --duration-s 3", 0, RUCKET_SSH=machines.ssh)
    assert sources >= set(machines.addresses)
    assert not store.objects


def test_a_missing_installation_is_explained(machines, run):
    command = f"{run} {over_ssh(machines)} --remote-command /missing/rucketctl"
    assert "pass --remote-command" in run_load(command, 2, RUCKET_SSH=machines.ssh)


def test_a_manually_started_worker_uses_its_own_credentials(machines, store, run):
    master_host, signatures = store.server_address[0], []
    store.intercept = lambda request: signatures.append(request.headers["authorization"])
    keys = "AWS_ACCESS_KEY_ID=own AWS_SECRET_ACCESS_KEY=own AWS_EC2_METADATA_DISABLED=true"
    with load_command(f"{run} --duration-s 3 --expect-workers 1 --listen {master_host}") as master:
        machines.run(
            machines.addresses[0], f"{keys} {RUCKETCTL} load worker --master {master_host}"
        )
        assert "warning: anyone who can reach" in output_of(master, 0)
    assert "Credential=own/" in signatures[-1]


def test_a_run_exposes_nothing_and_fails_when_a_host_loses_power(machines, store, run):
    lost, other = machines.addresses
    with load_command(
        f"{run} {over_ssh(machines)} --duration-s 600", RUCKET_SSH=machines.ssh
    ) as master:
        wait_until(lambda: store.count("HEAD") > 2, timeout_s=120, description="the load")
        process = psutil.Process(master.pid)
        listeners = [one for one in process.net_connections() if one.status == psutil.CONN_LISTEN]
        assert [one.laddr.ip for one in listeners] == ["127.0.0.1"]
        assert "python" not in machines.run(other, "ss -ltnp")
        assert SECRET_KEY not in str([child.cmdline() for child in process.children()])
        assert SECRET_KEY not in machines.run(other, "ps axeww")
        machines.cut_power(lost)
        assert "lost worker: a worker on host-11" in output_of(master, 2)
    wait_until(
        lambda: "loadtests" not in machines.run(other, "ps axww"),
        timeout_s=30,
        description="the other worker to exit",
    )
    machines.restart(lost)
