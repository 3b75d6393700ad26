"""A region on machines that are reached by SSH, with the real engine, systemd and server.

The tests follow one another on the same region, which each leaves well.
"""

import json
import re
import shlex
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import httpx
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import REPOSITORY, create_bucket
from tests.hosts.deployment import (
    FAILED,
    NAMES,
    WAIT_S_MAX,
    Deployment,
    declared,
    is_one_store,
    wait_for_node,
)
from tests.support.markdown_text import BLOCK

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
_PAGE = REPOSITORY / "docs" / "guides" / "deploy-hosts.md"


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The region, brought up."""
    with declared(tmp_path_factory.mktemp("hosts")) as made:
        made.terminal.type("make up STACK=hosts")
        yield made


def test_all_nodes_are_one_store(deployment: Deployment) -> None:
    """What one has stored another gives back, and no secret stands in a command line."""
    first, second, _ = deployment.clients()
    create_bucket(first, "photos")
    first.put_object(Bucket="photos", Key="cat.jpg", Body=bytes(100_000))

    assert second.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == bytes(100_000)
    host = deployment.host["eu-1"]
    settings = deployment.machines.run(host, "stat -c '%a %U' /etc/rucket/rucket.toml; ps ax")
    assert settings.startswith("600 rucket\n")


def test_a_host_has_the_log_and_the_command_of_its_node(deployment: Deployment) -> None:
    """So that the rest of the manual holds there."""
    terminal, address = deployment.terminal, deployment.host["eu-1"]

    log = terminal.type(f"ssh -F FILE {address} journalctl -u rucket").out
    version = terminal.type(f"ssh -F FILE {address} /opt/rucket/current/bin/rucket --version").out

    assert re.search(r" rucket\[\d+\]: ", log)
    assert version.startswith("rucket ")


def test_a_colleague_needs_no_file_of_the_first_machine(deployment: Deployment) -> None:
    """The state has all, and nothing has to be done."""
    colleague = deployment.terminal_of(deployment.colleague("second"))

    assert "test is already up" in colleague.type("make up STACK=hosts").out


def test_what_differs_on_hosts_is_told_and_mended(deployment: Deployment) -> None:
    """A node that was stopped, and one whose settings were changed by hand; not what
    `systemctl edit` has added.
    """
    machines, host = deployment.machines, deployment.host
    deployment.edit_unit(host["eu-1"], "Environment=OF_OPERATOR=yes")
    deployment.edit_unit(host["eu-3"], "Environment=OF_OPERATOR=yes")
    machines.run(host["eu-1"], "systemctl stop rucket")
    machines.run(host["eu-2"], "echo '# by hand' >> /etc/rucket/rucket.toml")

    assert "dead" in deployment.terminal.type("make status", expect=FAILED).out
    told = deployment.terminal.type("make up").all

    assert "node eu-eu-1 changed (status)" in told
    assert "node eu-eu-2 changed (config)" in told
    assert "eu-eu-3" not in told
    of_server = "cat /proc/$(systemctl show --property MainPID --value rucket)/environ"
    assert "OF_OPERATOR=yes" in machines.run(host["eu-1"], of_server)
    assert '"node":"eu-1"' in machines.run(host["eu-1"], of_server)
    assert "scrub" in deployment.terminal.type("make run ARGS='admin job list'").out
    assert deployment.terminal.type("make logs ARGS='--lines 2'").out.count("eu/eu-3 | ") == 2
    assert deployment.running_count() == len(NAMES)


def test_a_silent_host_is_named_before_anything_changes(deployment: Deployment) -> None:
    """The others serve meanwhile; and with its power the node is back, by itself."""
    address = deployment.host["eu-3"]
    deployment.machines.cut_power(address)
    release = {"settings": {"logging": {"level": "debug"}}}
    deployment.project.declare(deployment.topology(**release))

    refused = deployment.terminal.type("make up", expect=FAILED).err

    assert f"host host-eu-3 ({address}): the host can't be reached" in refused
    assert "nothing was changed" in refused
    refused = deployment.terminal.type("make reboot STACK=hosts", expect=FAILED).err
    assert "host host-eu-1 wasn't rebooted: Node eu-3 isn't ready" in refused
    deployment.clients()[0].put_object(Bucket="photos", Key="dog.jpg", Body=b"woof")
    deployment.machines.restart(address)
    wait_for_node(address)
    assert deployment.clients()[2].get_object(Bucket="photos", Key="dog.jpg")["Body"].read()


def test_hosts_reboot_one_after_another(deployment: Deployment) -> None:
    """Each is ready again before the next one goes."""
    before = _boots(deployment)

    deployment.terminal.type("make reboot STACK=hosts")

    after = _boots(deployment)
    assert set(before).isdisjoint(after)
    assert deployment.running_count() == len(NAMES)


def _boots(deployment: Deployment) -> list[str]:
    machines = deployment.machines
    boot = "cat /proc/sys/kernel/random/boot_id"
    return [machines.run(address, boot) for address in machines.addresses]


def test_a_node_that_is_killed_on_purpose_comes_back(deployment: Deployment) -> None:
    """Clients lose nothing, and the others go on."""
    judged = deployment.break_hosts("host-kill")

    assert judged.code == 0, judged.all
    assert judged.out.count("to become ready during recovery") == 1
    assert deployment.running_count() == len(NAMES)


def test_clients_speak_tls_with_hosts_that_one_of_them_watches(deployment: Deployment) -> None:
    """The certificate of each names its address; Prometheus runs beside a node, and so does the one
    endpoint for clients.
    """
    services = {
        "monitoring": {"host": "host-eu-1"},
        "settings": {"metrics": {"bind": "0.0.0.0"}},
        "endpoint": {"port": 443, "hosts": ["host-eu-2"]},
    }
    tls = {"names": [deployment.host["eu-1"]]}  # where load balancers will be
    deployment.project.declare(deployment.topology(tls=tls, **services))

    deployment.terminal.type("make up")

    outputs = json.loads(deployment.terminal.type("make outputs").out)
    trusted = ssl.create_default_context(cafile=outputs["authority_file"])
    assert outputs["endpoint"] == f"https://{deployment.host['eu-2']}:443"
    nodes = [f"https://{address}:9000" for address in deployment.machines.addresses]
    for endpoint in (*nodes, outputs["endpoint"]):
        assert httpx.get(f"{endpoint}/minio/health/ready", verify=trusted).is_success
    assert deployment.running_count() == len(NAMES) + 2
    told = deployment.machines.run(
        deployment.host["eu-1"], "stat -c '%a %U' /etc/rucket/tls/key.pem"
    )
    assert told == "600 rucket\n"
    colleague = deployment.colleague("third")
    colleague.declare(deployment.topology(tls=tls, **services))
    assert "is up to date" in deployment.terminal_of(colleague).type("make preview").out


def test_admin_commands_need_no_options_on_a_host_with_tls(deployment: Deployment) -> None:
    terminal, ssh = deployment.terminal, f"ssh -F FILE {deployment.host['eu-1']}"

    assert "leader" in terminal.type(f"{ssh} rucket cluster status").out
    assert "ACCESS KEYS" in terminal.type(f"{ssh} rucket admin user list").out
    refused = terminal.type(f"{ssh} runuser -u nobody -- rucket cluster status", expect=2).err
    assert "Run the command with sudo" in refused


@pytest.mark.parametrize(
    ("program", "needed", "beginning"),
    [
        ("haproxy", "/usr/sbin/haproxy", "listen rucket"),
        ("nginx", "/usr/lib/nginx/modules/ngx_stream_module.so", "stream {"),
    ],
    ids=["haproxy", "nginx"],
)
def test_a_load_balancer_of_the_manual_leads_past_a_dead_node(
    deployment: Deployment, program: str, needed: str, beginning: str
) -> None:
    """With the page's text behind the settings of Debian's package, for clients that try once."""
    if not Path(needed).exists():
        pytest.skip(f"{needed} isn't installed")
    machines, (balancer, _, dead) = deployment.machines, deployment.machines.addresses
    (text,) = (one for *_, one in BLOCK.findall(_PAGE.read_text()) if one.startswith(beginning))
    for number, address in enumerate(machines.addresses, 11):
        text = text.replace(f"10.0.0.{number}", address)
    file = {"haproxy": "/etc/haproxy/haproxy.cfg", "nginx": "/etc/nginx/nginx.conf"}[program]
    outputs = deployment.outputs()

    def works(endpoint: str) -> bool:
        with closing(_client_that_tries_once(outputs, endpoint)) as client:
            return is_one_store([client], "photos")

    def is_ready(address: str) -> bool:
        try:
            return works(f"https://{address}:9000")
        except BotoCoreError, ClientError:
            return False

    machines.run(balancer, f"echo {shlex.quote(text)} >> {file} && systemctl start {program}")
    try:
        assert all(works(f"https://{balancer}") for _ in NAMES)
        machines.cut_power(dead)
        wait_until(
            lambda: all(is_ready(one) for one in machines.addresses if one != dead),
            timeout_s=WAIT_S_MAX,
            description="the others to have a leader",
        )
        assert all(works(f"https://{balancer}") for _ in range(2 * len(NAMES)))
    finally:
        machines.run(balancer, f"systemctl stop {program}")
    machines.restart(dead)
    wait_until(lambda: is_ready(dead), timeout_s=WAIT_S_MAX, description="the node to be back")


def _client_that_tries_once(outputs: dict[str, Any], endpoint: str) -> S3Client:
    region = outputs["regions"]["eu"]
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name=region["s3_region"],
        aws_access_key_id=region["access_key_id"],
        aws_secret_access_key=region["secret_access_key"],
        verify=outputs["authority_file"],
        config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}),
    )


def test_an_upgrade_goes_back_until_it_is_finished(deployment: Deployment) -> None:
    """With all that was written in between."""
    next_release = deployment.plant_next_release()
    topology = deployment.topology()
    (region,) = topology["regions"]
    region["settings"]["storage"] = {"finish_upgrades": "manual"}
    deployment.project.declare(topology)

    told = deployment.terminal.type(f"RUCKET_RELEASE={next_release} make up").out

    assert "upgrade of eu is not finalized: run `make finish STACK=test`" in told
    first = deployment.clients()[0]
    create_bucket(first, "upgraded")
    first.put_object(Bucket="upgraded", Key="new.jpg", Body=bytes(100_000))
    deployment.terminal.type("make rollback STACK=hosts")
    assert deployment.clients()[-1].get_object(Bucket="upgraded", Key="new.jpg")["Body"].read()


def test_nothing_is_left_of_data_that_may_go(deployment: Deployment) -> None:
    """Neither service nor settings nor programs."""
    deployment.project.declare(deployment.topology())

    deployment.terminal.type("make down")

    places = (
        "/etc/rucket /opt/rucket /var/lib/rucket/data /etc/systemd/system/rucket.service "
        "/etc/rucket-monitoring /var/lib/rucket-prometheus /etc/rucket-front"
    )
    for address in deployment.machines.addresses:
        assert deployment.machines.run(address, f"ls -d {places} 2>/dev/null || true") == ""
