"""The harnesses delete their bucket even if the response to its creation is lost."""

import json
import time
from contextlib import suppress
from types import SimpleNamespace

import pytest
from rich.console import Console

from chaos.execution import run_scenario
from chaos.scenarios import SCENARIOS
from chaos.system.stage import Stage
from loadtests.bucket import run_bucket
from loadtests.workload import Workload
from rucket_platform.errors import PlatformError
from rucket_platform.targets import cleanup
from rucket_platform.targets.capabilities import Capability, probe
from rucket_platform.targets.target import Account, Target
from rucket_platform.tools.progress import Progress
from tests.support import load_command

PROGRESS = Progress(Console(quiet=True))


def run_probe(target):
    probe(target.connection(), [Capability.RANGES], PROGRESS)


def run_load(target):
    workload = Workload(mix=(("get", 1),))
    with suppress(PlatformError), run_bucket(target.connection(), workload, PROGRESS):
        pass


def run_chaos(target):
    with pytest.raises(PlatformError, match="cannot create a bucket"):
        run_scenario(SCENARIOS[0], Stage(target, ()), 1, PROGRESS)


@pytest.fixture
def target(rucket_faults, rucket_bucket):
    account = Account("root", rucket_bucket.access_key_id, rucket_bucket.secret_access_key)
    return Target("store", (rucket_faults.endpoint,), rucket_bucket.region, (account,))


@pytest.mark.parametrize("run", [run_probe, run_load, run_chaos])
def test_a_lost_response_leaves_no_bucket(rucket_server, rucket_faults, target, run):
    before = rucket_server.client.list_buckets()["Buckets"]
    lost = rucket_faults.lose_response(operation="CreateBucket", count=1)
    # This is the response to a retry outside us-east-1.
    rucket_faults.error("BucketAlreadyOwnedByYou", 409, operation="CreateBucket", after=1)

    run(target)

    assert lost.fired
    assert rucket_server.client.list_buckets()["Buckets"] == before


@pytest.mark.parametrize("run", [run_probe, run_load, run_chaos])
def test_a_bucket_that_already_existed_is_not_deleted(rucket_faults, target, run):
    rucket_faults.error("BucketAlreadyOwnedByYou", 409, operation="CreateBucket")

    run(target)

    assert {request.operation for request in rucket_faults.requests()} == {"CreateBucket"}


def pretend(client, operation):
    """Report success for an operation without sending it."""
    response = SimpleNamespace(status_code=200), {}
    client.meta.events.register(f"before-call.s3.{operation}", lambda **_: response)
    return client


@pytest.mark.parametrize("operation", ["DeleteObjects", "AbortMultipartUpload"])
def test_a_prefix_counts_as_deleted_only_if_a_listing_confirms_it(
    monkeypatch, rucket_bucket, target, operation
):
    where, create = {"Bucket": rucket_bucket.name, "Key": "run/key"}, cleanup.s3_client
    rucket_bucket.client.put_object(**where)
    rucket_bucket.client.create_multipart_upload(**where)
    with monkeypatch.context() as patch:
        patch.setattr(cleanup, "_CONFIRMATION_PAUSES_S", (0, 0))
        patch.setattr(cleanup, "s3_client", lambda *a, **k: pretend(create(*a, **k), operation))
        remainder = cleanup.remove_prefix(target.connection(), rucket_bucket.name, "run/")

    assert "still lists it" in remainder.text
    assert remainder.has_objects == (operation == "DeleteObjects")
    assert remainder.has_objects or remainder.has_versions
    assert cleanup.remove_prefix(target.connection(), rucket_bucket.name, "run/") is None


def test_a_bucket_that_survives_its_deletion_is_named(monkeypatch, capsys, rucket_bucket, target):
    monkeypatch.setattr(cleanup, "_CONFIRMATION_PAUSES_S", (0, 0))
    monkeypatch.setattr(cleanup.Buckets, "delete", lambda *_, **__: None)

    cleanup.remove_bucket(target.connection(), rucket_bucket.name, Progress(Console(width=500)))

    assert "the bucket still exists" in capsys.readouterr().out


def test_a_bucket_that_cannot_be_deleted_is_named(monkeypatch, capsys, target):
    monkeypatch.setattr(cleanup, "_try_delete", lambda *_: "the region is not responding")

    cleanup.remove_bucket(target.connection(), "load-1234", Progress(Console()))

    assert "load-1234" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("has_own_bucket", [True, False])
def test_a_load_does_not_pass_if_its_data_remains(
    rucket_bucket, rucket_faults, tmp_path, has_own_bucket
):
    rucket_faults.error("AccessDenied", 403, operation="DeleteObjects")
    options = f"--endpoint {rucket_faults.endpoint} --report {tmp_path}/report --max-stall-s 60"
    options += " --mix get --objects 2 --concurrency 1 --duration-s 2"
    options += "" if has_own_bucket else f" --bucket {rucket_bucket.name}"

    output = load_command.run_load(f"run small {options}", 2, **rucket_bucket.environment)

    assert "The cleanup did not finish" in output
    results = json.loads((tmp_path / "report/results.json").read_text())
    assert (results["verdict"]["exit_code"], len(results["leftovers"])) == (2, 1)
    assert "the test data was deleted" in (tmp_path / "report/junit.xml").read_text()


@pytest.mark.slow
def test_a_paced_check_does_not_pass_if_its_deletion_fails(rucket_bucket, rucket_faults, tmp_path):
    manifest, variables = tmp_path / "objects.jsonl", rucket_bucket.environment
    common = f"--endpoint {rucket_faults.endpoint} --report {tmp_path}/report"
    options = "--mix get --objects 20 --concurrency 1 --duration-s 2 --max-stall-s 60"
    load_command.run_load(f"run small {common} {options} --keep {manifest}", 0, **variables)
    rucket_faults.error("AccessDenied", 403, operation="DeleteObjects")
    earlier_count, started_s = len(rucket_faults.requests()), time.perf_counter()

    output = load_command.run_load(
        f"check {manifest} {common} --max-rate 10 --delete", 2, **variables
    )

    assert "20 of 20 objects" in output
    assert "The cleanup did not finish" in output
    assert (
        time.perf_counter() - started_s >= (len(rucket_faults.requests()) - earlier_count - 1) / 10
    )
