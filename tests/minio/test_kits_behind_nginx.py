"""`verify`, `load` and `watch` behind an nginx that limits the rate and needs virtual hosts."""

import json
import os
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest

from loadtests.bench.servers import garage
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.targets.local_server import local_server
from tests.minio.programs import find_program, running_minio
from tests.support.canary_process import DELETED, running_canary
from tests.support.load_command import run_load
from tests.support.virtual_hosts import DOMAIN, logged_requests, resolve_domain, virtual_hosts_only

pytestmark = pytest.mark.slow

_RATE = 60
# Garage ignores the range of a HEAD request, and returns version IDs without versioning.
_GARAGE_DIFFERENCES = ["range/HeadObject", "unsatisfiable-range/HeadObject", "null-version"]


@contextmanager
def _rucket(_):
    with local_server({"server": {"workers": 1, "domains": [DOMAIN]}}, ()) as server:
        yield server.start().connection()


@contextmanager
def _minio(directory):
    with running_minio(directory, MINIO_DOMAIN=DOMAIN) as minio:
        yield Connection(minio.endpoint, "us-east-1", minio.access_key, minio.secret_key)


@contextmanager
def _garage(directory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(garage, "CONFIG", f'{garage.CONFIG}root_domain = ".{DOMAIN}"\n')
        deployment = garage.Garage(directory, program=find_program("garage"), syncs=False)
    with deployment:
        found = deployment.endpoint
        yield Connection(found.url, found.region, found.access_key, found.secret_key)


@pytest.fixture(
    scope="module", params=[_rucket, _minio, _garage], ids=["rucket", "minio", "garage"]
)
def store(request, tmp_path_factory):
    with request.param(tmp_path_factory.mktemp("store")) as connection:
        yield connection


@pytest.fixture
def variables(store, monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    resolve_domain(monkeypatch, tmp_path)
    (tmp_path / "config").write_text("[default]\ns3 =\n  addressing_style = virtual\n")
    return {
        "AWS_ACCESS_KEY_ID": store.access_key_id,
        "AWS_SECRET_ACCESS_KEY": store.secret_access_key,
        "AWS_CONFIG_FILE": str(tmp_path / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@pytest.fixture
def endpoint(store, tmp_path):
    with virtual_hosts_only(tmp_path, store.endpoint, rate=_RATE) as url:
        yield url


@contextmanager
def _leaving_no_bucket(store):
    with Buckets(store) as buckets:
        before = buckets.names()
        yield
        assert buckets.names() == before


def test_verify_passes_and_cleans_up(store, endpoint, variables, tmp_path, request):
    accepted = _GARAGE_DIFFERENCES if request.node.callspec.id == "garage" else []
    (tmp_path / "needs.toml").write_text(f"accept = {json.dumps(accepted)}\n")
    names = ("Range reads", "SDK checksums", "Concurrent overwrites", "Mixed load")
    command = [sys.executable, "-m", "rucket_platform.ctl", "verify", f"--endpoint={endpoint}"]
    command += [*(f"--only={name}" for name in names), "--load-s=2", f"--report={tmp_path}/run"]
    command += [f"--requirements={tmp_path}/needs.toml"] * bool(accepted)

    with _leaving_no_bucket(store):
        done = subprocess.run(
            command, env=os.environ | variables, capture_output=True, text=True, check=False
        )

    assert done.returncode == 0, done.stdout + done.stderr
    checks = json.loads((tmp_path / "run/results.json").read_text())["checks"]
    passed = {check["name"] for check in checks if check["status"] in {"passed", "accepted"}}
    assert passed >= {*names, "Endpoint", "Temporary data"}


def test_max_rate_bounds_the_requests_of_verify(endpoint, variables, tmp_path):
    command = [sys.executable, "-m", "rucket_platform.ctl", "verify", f"--endpoint={endpoint}"]
    command += ["--only=Concurrent overwrites", "--only=SDK checksums", "--max-rate=10"]
    started_s = time.perf_counter()

    subprocess.run([*command, f"--report={tmp_path}/run"], env=os.environ | variables, check=True)

    assert time.perf_counter() - started_s >= (len(logged_requests(tmp_path)) - 1) / 10


def test_a_load_at_a_quarter_of_the_limit_passes(store, endpoint, variables, tmp_path):
    # All measured requests together fit into the burst, so a pause of this machine is harmless.
    options = f"--rate {_RATE // 4} --mix get,put --objects 50 --duration-s 2 --max-stall-s 60"

    with _leaving_no_bucket(store):
        run_load(
            f"run small --endpoint {endpoint} {options} --report {tmp_path}/run", 0, **variables
        )

    recording = json.loads((tmp_path / "run/results.json").read_text())["recording"]
    assert (recording["unread_count"], recording["verified_reads"] >= 50) == (0, True)
    assert len(logged_requests(tmp_path)) > 130


def test_the_canary_writes_reads_and_deletes(endpoint, variables, tmp_path):
    command = ["-m", "rucket_platform.ctl", "watch", "--endpoint", endpoint]

    with running_canary(
        command, tmp_path, DELETED % "default", env=os.environ | variables
    ) as process:
        process.terminate()
        assert process.wait() == 0
