"""A deployment from its first `up` to its `down`, with the real engine and the real server.

Each test is one story, because an engine run takes seconds: up, up again, change, heal, grow.
"""

import json
import os
import stat

import httpx
import psutil
import pytest

from rucket_platform.provider.erasure import CONSENT
from rucket_platform.substrates.process_identity import identify, live_process
from tests.deploy.long_runs import on_every_substrate_in_long_runs
from tests.deploy.project import (
    STACK,
    Project,
    create_bucket,
    on_every_substrate,
    region,
    s3_client,
)
from tests.support.server import free_ports


@on_every_substrate_in_long_runs
@pytest.mark.slow
def test_a_second_up_changes_nothing_and_nodes_outlive_the_command(project: Project) -> None:
    """Two regions come up, keep running when `up` has ended, and stay as they are."""
    eu, (console_port,) = region("eu"), free_ports(1)
    eu["nodes"][0]["console_port"] = console_port
    project.declare({"regions": [eu, region("us")]})
    terminal = project.terminal()

    first = terminal.type("make up")
    before = {name: project.pid(name, f"{name}-1") for name in ("eu", "us")}
    second = terminal.type("make up")

    assert "node eu-eu-1 created" in first.err
    console = f"http://127.0.0.1:{console_port}"
    assert f"web console {console}" in first.out
    assert "Sign in" in httpx.get(f"{console}/sign-in", trust_env=False, timeout=60).text
    assert "test is already up" in second.out
    assert before == {name: project.pid(name, f"{name}-1") for name in ("eu", "us")}
    assert all(psutil.Process(pid).is_running() for pid in before.values())
    assert terminal.type("make status").out.count("running") == 2


@on_every_substrate_in_long_runs
def test_secrets_are_masked_private_and_encrypted(project: Project) -> None:
    """No secret is printed unasked, readable for others, or in clear in the state."""
    project.declare({"regions": [region("eu")]})
    terminal = project.terminal()
    up = project.run("up")
    secret = project.regions()["eu"]["secret_access_key"]

    masked = json.loads(terminal.type("make outputs").out)["regions"]["eu"]
    terminal.type('eval "$(make -s credentials REGION=eu)"')
    terminal.type('eval "$(make -s env)"; cd infra')
    plain = terminal.type("pulumi up --yes --diff")
    of_the_engine = terminal.type("pulumi stack output")
    checkpoint = project.state / "pulumi" / "state" / ".pulumi" / "stacks" / "rucket"
    config = project.node_directory("eu", "eu-1") / "rucket.toml"

    assert masked["secret_access_key"] == "********"
    assert {"endpoints", "access_key_id", "metrics"} <= masked.keys()
    assert masked["endpoints"][0] in of_the_engine.out
    assert secret not in up.all + plain.all + of_the_engine.all
    assert secret not in (checkpoint / f"{STACK}.json").read_text()
    assert secret in config.read_text()
    for private in (config, project.state / "pulumi" / "passphrase"):
        assert stat.S_IMODE(private.stat().st_mode) == 0o600
    assert terminal.environment["AWS_SECRET_ACCESS_KEY"] == secret
    assert terminal.environment["AWS_ENDPOINT_URL_S3"] == masked["endpoints"][0]


@on_every_substrate_in_long_runs
@pytest.mark.slow
def test_preview_tells_a_restart_from_a_replacement(project: Project) -> None:
    """A changed setting restarts only its node, in place; a moved data_dir replaces the node."""
    eu, us = region("eu"), region("us")
    project.declare({"regions": [eu, us]})
    project.run("up")
    us_pid = project.pid("us", "us-1")
    old = identify(project.pid("eu", "eu-1"))
    assert old is not None

    eu["settings"]["logging"] = {"level": "debug"}
    (eu["nodes"][0]["port"],) = free_ports(1)
    project.declare({"regions": [eu, us]})
    terminal = project.terminal()
    in_place = terminal.type('eval "$(make -s env)"; cd infra; pulumi preview --diff')
    project.run("up")
    eu["nodes"][0]["devices"] = [{"path": "elsewhere"}]
    project.declare({"regions": [eu, us]})
    replaced = terminal.type("pulumi preview")
    project.run("up")

    assert "~ 1 to update" in in_place.out
    assert "logging" in in_place.out
    assert "1 to replace" in replaced.out
    assert live_process(old) is None
    assert project.regions()["eu"]["endpoints"] == [f"http://127.0.0.1:{eu['nodes'][0]['port']}"]
    assert project.pid("us", "us-1") == us_pid
    assert (project.node_directory("eu", "eu-1") / "elsewhere").is_dir()
    # What the old device held is kept, as declared by default.
    assert (project.node_directory("eu", "eu-1") / "data").is_dir()


@on_every_substrate
@pytest.mark.slow
def test_up_heals_what_refresh_notices(project: Project) -> None:
    """Nodes that died or were changed by hand, and a reboot, are healed with their data."""
    project.declare({"regions": [region("eu"), region("us")]})
    project.run("up")
    client = project.s3("eu")
    create_bucket(client, "photos")
    client.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")
    config = project.node_directory("us", "us-1") / "rucket.toml"
    declared = config.read_text()

    project.kill_node("eu", "eu-1")
    config.write_text(declared + "\n# a hand was here\n")
    status = project.run("status", expect=1)
    refreshed = project.pulumi("refresh", "--yes", "--diff")
    healed = project.run("up")

    assert "dead" in status.out
    assert '"running" => "dead"' in refreshed.out
    assert '"as declared" => "changed by hand"' in refreshed.out
    assert "node eu-eu-1 changed (status)" in healed.err
    assert "node us-us-1 changed (config)" in healed.err
    assert config.read_text() == declared
    assert client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == b"miaow"
    project.run("status")

    # After a reboot every process is gone, and a recorded pid may belong to somebody else.
    for name in ("eu", "us"):
        project.kill_node(name, f"{name}-1")
    record = project.record("eu", "eu-1")
    record.write_text(json.dumps(json.loads(record.read_text()) | {"pid": os.getpid()}))
    project.run("up")

    assert project.pid("eu", "eu-1") != os.getpid()
    assert client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == b"miaow"


@pytest.mark.long
@on_every_substrate
def test_adding_a_region_leaves_the_others_alone(project: Project) -> None:
    """A plain `pulumi up` with one more region in the stack file adds it, and only it."""
    eu, us = region("eu"), region("us")
    project.declare({"regions": [eu]})
    project.run("up")
    eu_pid = project.pid("eu", "eu-1")

    project.declare({"regions": [eu, us]})
    added = project.pulumi("up", "--yes")

    assert "+ 4 created" in added.out
    assert project.pid("eu", "eu-1") == eu_pid
    regions = project.regions()
    assert sorted(regions) == ["eu", "us"]
    assert s3_client(regions["us"]).list_buckets()["Buckets"] == []


@pytest.mark.parametrize("program", ["rucketctl", pytest.param("pulumi", marks=pytest.mark.slow)])
def test_data_is_erased_only_if_the_stack_file_still_permits_it(project, program):
    def remove(consent="yes"):
        if program == "pulumi":
            return project.pulumi("destroy", "--yes", extra={CONSENT: consent})
        return project.run("down", "--yes")  # `rucketctl` also reads the stack file.

    eu = region("eu")
    data = project.node_directory("eu", "eu-1") / "data"
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")

    project.declare({"data": "keep", "regions": [eu]})
    assert "Erased" not in remove(consent="").all
    assert (data / "rucket.json").exists()

    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    assert "Erased the data of node eu-1" in remove().all
    assert not data.exists()


@on_every_substrate_in_long_runs
def test_down_keeps_data_and_credentials_until_told_otherwise(project: Project) -> None:
    """`down` leaves no process; kept data comes back by `up`, `data: delete` removes it."""
    eu = region("eu")
    project.declare({"data": "keep", "regions": [eu]})
    project.run("up")
    before = project.regions()["eu"]
    client = s3_client(before)
    create_bucket(client, "photos")
    client.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")

    project.terminal().type("make down")
    left = project.processes()
    project.run("up")
    kept = client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read()
    after = project.regions()["eu"]
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    project.pulumi("destroy", "--yes")

    assert left == []
    assert kept == b"miaow"
    assert after == before
    assert project.processes() == []
    assert not (project.state / STACK / "eu").exists()
