"""The harnesses delete their bucket even if the response to its creation is lost."""

from contextlib import suppress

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


def test_a_bucket_that_cannot_be_deleted_is_named(monkeypatch, capsys, target):
    monkeypatch.setattr(cleanup, "_try_delete", lambda *_: "the region is not responding")

    cleanup.remove_bucket(target.connection(), "load-1234", Progress(Console()))

    assert "load-1234" in capsys.readouterr().out
