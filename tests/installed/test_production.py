"""The `production` template, deployed from the wheel as the manual describes."""

import tempfile
from contextlib import closing
from pathlib import Path

import httpx
import pytest
import yaml

from tests.deploy import production
from tests.hosts.deployment import machines_or_skip
from tests.installed.environments import use_free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]


@pytest.fixture
def stack_file(terminal):
    terminal.type(". .venv/bin/activate")
    terminal.type("rucketctl init --template production")
    file = Path(terminal.environment["PWD"], "Pulumi.production.yaml")
    assert len(file.read_text().splitlines()) <= 60
    use_free_ports(file)
    return file


def _deploy_and_check(terminal, read_metrics):
    assert "rucketctl secrets" in terminal.type("rucketctl up").out
    production.assert_copies_are_encrypted(terminal)
    production.assert_backups_restore(terminal)
    again = terminal.type("rucketctl up")
    assert "production is already up" in again.out, again.all
    assert "rucketctl secrets" not in again.all
    production.assert_canary_is_healthy(read_metrics)
    production.assert_all_protections_pass(terminal)
    terminal.type("rucketctl down")


def test_the_template_works_with_processes(terminal, stack_file):
    topology = yaml.safe_load(stack_file.read_text())["config"]["rucket:topology"]
    url = f"http://127.0.0.1:{topology['monitoring']['canary_port']}/metrics"

    _deploy_and_check(terminal, lambda: httpx.get(url, timeout=60).text)


def test_the_template_works_on_hosts(terminal, stack_file, tmp_path):
    with (
        closing(machines_or_skip(tmp_path / "machines", 3)) as machines,
        tempfile.TemporaryDirectory(dir="/tmp") as sockets,
    ):
        content = yaml.safe_load(stack_file.read_text())
        topology = content["config"]["rucket:topology"]
        topology |= {"substrate": "hosts", "hosts": [], "start_timeout_s": 180}
        topology["monitoring"] = {"host": "vault", "canary": True}
        for region, address in zip(topology["regions"], machines.addresses, strict=True):
            addresses = {"address": address, "private_address": address}
            topology["hosts"].append({"name": region["name"], **addresses})
            region["nodes"] = [{"name": f"{region['name']}-1", "host": region["name"]}]
        stack_file.write_text(yaml.safe_dump(content))
        terminal.environment |= {"RUCKET_SSH": machines.ssh, "XDG_RUNTIME_DIR": sockets}
        read = "curl --silent http://127.0.0.1:9089/metrics"

        _deploy_and_check(terminal, lambda: machines.run(machines.addresses[-1], read))
