"""Drills on two replicating single servers. Each drill leaves the shared stack healthy."""

import datetime as dt
import json
import os
import re
import threading
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace

import psutil
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.faults.disks import run_tool
from rucket_platform.faults.loop_disks import can_use_loop_disk, loop_disk
from rucket_platform.faults.relay import relay
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.regions import certificate_authority
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.stacks.local_state import local_resources
from rucket_platform.stacks.workspace import Workspace
from tests.deploy.drills import Drills
from tests.deploy.project import LOOPBACK, STACK, region, s3_client
from tests.support.polling import wait_until
from tests.support.server import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

_BODY = os.urandom(1_500_000)
_S3_NAMES = {"eu": "eu-central-1", "us": "us-east-1"}


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    drills, link = Drills(tmp_path_factory.mktemp("regions")), threading.Event()
    link.set()
    with ExitStack() as cleanup:
        disk = cleanup.enter_context(loop_disk(2**30)) if can_use_loop_disk() else None
        cleanup.callback(drills.project.clean_up)
        regions = {name: region(name, s3_region=s3_name) for name, s3_name in _S3_NAMES.items()}
        ports = dict(zip(regions, free_ports(2), strict=True))
        relayed = {
            name: cleanup.enter_context(relay((LOOPBACK, 0), (LOOPBACK, port), link))
            for name, port in ports.items()
        }
        cleanup.callback(link.set)
        for name, declared in regions.items():
            declared["nodes"][0]["geo_port"] = ports[name]
            seen = relayed | {name: ports[name]}
            addresses = [f"{_S3_NAMES[each]}={LOOPBACK}:{port}" for each, port in seen.items()]
            drills.set_variables(f"{name}-1", RUCKET__GEO__REGIONS=json.dumps(addresses))
        device = (drills.project.directory if disk is None else disk.directory) / "device"
        backups = drills.project.directory / "backups"
        for directory in (device, backups):
            directory.mkdir()
        regions["eu"]["nodes"][0]["devices"] = [
            {"path": "data", "weight": 0},
            {"path": str(device)},
        ]
        regions["eu"]["settings"]["backup"] = {"target": str(backups)}
        regions["eu"]["settings"]["storage"] = {"warn_without_redundancy": False}
        regions["eu"]["buckets"] = [{"name": "photos"}]
        drills.deploy({"replicate": True, "tls": {}, "regions": [*regions.values()]})
        with pytest.MonkeyPatch.context() as patch:
            outputs = json.loads(drills.project.run("outputs").out)
            patch.setenv("AWS_CA_BUNDLE", outputs["authority_file"])
            clients = {name: s3_client(one) for name, one in drills.project.regions().items()}
        clients["eu"].put_object(Bucket="photos", Key="cat", Body=_BODY)
        yield SimpleNamespace(
            drills=drills, link=link, disk=disk, device=device, backups=backups, **clients
        )


@pytest.fixture
def drills(stack):
    yield stack.drills
    stack.eu.put_object(Bucket="photos", Key="dog", Body=_BODY)
    for client in (stack.eu, stack.us):
        assert client.get_object(Bucket="photos", Key="cat")["Body"].read() == _BODY


@pytest.fixture
def disk(stack):
    if stack.disk is None:
        pytest.skip("this machine cannot mount a loop device")
    assert stack.disk.directory.is_mount()
    return stack.disk


@contextmanager
def _moved_away(path):
    path.rename(away := path.with_name("away"))
    try:
        yield
    finally:
        path.unlink(missing_ok=True)
        away.rename(path)


def test_a_lost_disk(stack, drills):
    with _moved_away(stack.device):
        found = drills.diagnose(f"Device {stack.device} on node eu-1 is marked as lost .*")

    assert "Send the clients to another region" in found.text
    assert f"admin device replace {stack.device}`" in found.text
    drills.follow(found)


def test_a_full_disk(stack, drills, disk):
    disk.fill()
    try:
        found = drills.diagnose(f"Device {stack.device} on node eu-1 is full .*")
    finally:
        disk.free()

    drills.follow(found)


def test_a_hung_disk(stack, drills, disk):
    def upload():
        with suppress(ClientError, BotoCoreError):
            stack.eu.put_object(Bucket="photos", Key="stuck", Body=_BODY)

    run_tool("fsfreeze", "--freeze", str(disk.directory))
    try:
        (client := threading.Thread(target=upload)).start()
        found = drills.diagnose(f"Device {stack.device} on node eu-1 is unresponsive .*")
    finally:
        run_tool("fsfreeze", "--unfreeze", str(disk.directory))
    client.join()

    drills.follow(found)


def test_a_dead_region(drills):
    drills.project.kill_node("us", "us-1")

    found = drills.diagnose("Region us is down .*")

    assert f"rucketctl up --stack {STACK}" in found.commands
    wait_until(lambda: "Symptom: Region us is unreachable" in drills.status().stdout, pause_s_max=3)
    drills.follow(found)


def test_a_frozen_region(drills):
    supervisor = psutil.Process(drills.project.pid("us", "us-1"))
    processes = [supervisor, *supervisor.children(recursive=True)]
    for process in processes:
        process.suspend()
    try:
        found = drills.diagnose("Region us does not respond .*")
    finally:
        for process in processes:
            process.resume()

    drills.follow(found)


def test_a_cut_link_and_the_conflict_that_it_causes(stack, drills):
    stack.link.clear()
    try:
        found = drills.diagnose("Region (eu|us) is unreachable .*")
        for client in (stack.eu, stack.us):
            client.put_object(Bucket="photos", Key="both", Body=os.urandom(10))
    finally:
        stack.link.set()

    drills.follow(found)
    wait_until(lambda: "Some objects were changed in two" in drills.status().stdout, pause_s_max=3)
    drills.await_healthy()


def test_a_conflict_between_settings(stack, drills):
    def store(client, value):
        tags = {"TagSet": [{"Key": "team", "Value": value}]}
        return client.put_bucket_tagging(Bucket="twice", Tagging=tags)

    stack.link.clear()
    try:
        for name in _S3_NAMES:  # A region may configure a bucket that no other region has yet.
            client = getattr(stack, name)
            client.create_bucket(Bucket="twice")
            store(client, name)
    finally:
        stack.link.set()

    found = drills.diagnose("Some settings were changed in two regions at once .*")

    assert "put-bucket-tagging --bucket twice" in drills.type(found.commands[0]).stdout
    wait_until(lambda: store(stack.eu, "us"), "the regions confirm", retry_on=(ClientError,))
    drills.follow(found)


def test_paused_replication(drills):
    drills.rucket("eu", "admin job pause region-replication")

    found = drills.diagnose("Job region-replication is paused .*")

    assert found.region == "eu"
    drills.follow(found)


def test_a_failing_backup(stack, drills):
    with _moved_away(stack.backups):
        stack.backups.touch()
        drills.rucket("eu", "admin job start backup")
        found = drills.diagnose("The scheduled backup is failing .*")

    drills.follow(found)


def test_an_expired_certificate(drills, monkeypatch):
    project = drills.project
    resources = local_resources(Workspace(project.infra, project.state, STACK))
    (state,) = (
        plaintext(it["outputs"]) for it in resources if it["type"] == CertificatesKind.token
    )
    authority = certificate_authority.Identity(state["authority"], state["authority_key"])
    monkeypatch.setattr(certificate_authority, "_CERTIFICATE_LIFETIME", dt.timedelta(seconds=15))
    brief = certificate_authority.issue(authority, [LOOPBACK])
    folder = project.node_directory("us", "us-1") / "tls"
    (folder / "key.pem").write_text(brief.key)
    (folder / "certificate.pem").write_text(brief.certificate)

    found = drills.diagnose("The certificate of region us has expired .*")

    drills.follow(found)


def test_logs_and_commands_reach_the_chosen_nodes(drills):
    logs = drills.type(f"rucketctl logs --stack {STACK} --lines 2").stdout
    unclear = drills.type(f"rucketctl run --stack {STACK} admin status", expect=1).stdout

    assert re.findall(r"^(\S+) \| ", logs, re.MULTILINE) == ["eu/eu-1"] * 2 + ["us/us-1"] * 2
    assert "several regions: eu, us" in unclear
    assert re.search(r"^us-1 +healthy", drills.rucket("us", "admin status"), re.MULTILINE)
    drills.type(f"rucketctl run --stack {STACK} --node us-1 admin no-such-command", expect=2)


def test_verify_reports_the_same_problems(drills, tmp_path):
    verify = f"rucketctl verify --stack {STACK} --only Health --report {tmp_path}"
    drills.type(verify)
    drills.rucket("eu", "admin job pause region-refetch")
    found = drills.diagnose("Job region-refetch is paused .*")

    drills.type(verify, expect=1)

    assert "Job region-refetch is paused" in (tmp_path / "index.html").read_text()
    drills.follow(found)
