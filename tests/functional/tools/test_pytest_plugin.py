"""Runs pytest in a separate project, as a user of the plugin would."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.marked_processes import mark, marked
from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until

GUIDE = "docs/guides/testing-with-rucket.md"
FOREIGN_SETTINGS = {
    "AWS_PROFILE": "missing",
    "AWS_SESSION_TOKEN": "expired",
    "AWS_ENDPOINT_URL_S3": "invalid",
    "AWS_USE_FIPS_ENDPOINT": "true",
    "AWS_MAX_ATTEMPTS": "1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "RUCKET__AUTH__SECRET_KEY": "another-secret",
    "rucket__server__workers": "invalid",
    "RUCKET_SERVER": "missing",
}


def start_pytest(project, source, *options, variables=FOREIGN_SETTINGS):
    (project / "test_user.py").write_text(source)
    (project / "tmp").mkdir()
    (project / "rucket.toml").write_text("invalid")
    environment = {name: value for name, value in os.environ.items() if "PYTEST" not in name}
    environment |= {"TMPDIR": str(project / "tmp"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.Popen(
        [sys.executable, "-m", "pytest", "-p", "rucket", "-W", "error", *options],
        cwd=project,
        env=environment | variables | mark(project),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def run_pytest(project, source, summary, *options, **keywords):
    output = start_pytest(project, source, *options, **keywords).communicate()[0]
    assert f"= {summary} in " in output, output
    assert_nothing_remains(project)
    return output


def assert_nothing_remains(project):
    wait_until(lambda: not marked(project), "all processes exit")
    assert list((project / "tmp").glob("rucket-*")) == []


def examples(page, text):
    blocks = re.findall(r"```python\n(.*?)```", (REPOSITORY / page).read_text(), re.DOTALL)
    return [block for block in blocks if text in block]


def test_the_guide_catches_the_bug_and_its_fix_passes(tmp_path):
    (wrong,), (fix,) = examples(GUIDE, "def acquire"), examples(GUIDE, "== owner")
    (tmp_path / "test_fixed.py").write_text(wrong.replace("return False", fix))
    (tmp_path / "test_first.py").write_text(examples(GUIDE, "def test_")[0])
    (tmp_path / "conftest.py").write_text(*examples(GUIDE, "def rucket_settings"))

    output = run_pytest(tmp_path, wrong, "1 failed, 2 passed")

    assert "FAILED test_user.py" in output
    assert re.search(r"\(lose_response, the store returned 200\)\nPutObject .* -> 412", output)


ISOLATED_TESTS = """
import boto3, pytest

@pytest.mark.filterwarnings("ignore:no request matched")
@pytest.mark.parametrize("number", range(4))
def test_starts_clean(rucket_env, rucket_faults, number):
    assert rucket_faults.requests() == []
    s3 = boto3.client("s3")
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == [rucket_env.name]
    s3.put_object(Bucket=rucket_env.name, Key="key", IfNoneMatch="*")
    assert len(rucket_faults.requests()) == 2
    rucket_faults.error()

def test_late_faults_are_refused(rucket_bucket, request):
    with pytest.raises(pytest.fail.Exception, match="already connected"):
        request.getfixturevalue("rucket_faults")
"""
WITH_AND_WITHOUT_XDIST = pytest.mark.parametrize(
    "options", ["", pytest.param("-p xdist -n 2", marks=pytest.mark.slow)]
)


@WITH_AND_WITHOUT_XDIST
def test_tests_do_not_affect_each_other(tmp_path, options):
    run_pytest(tmp_path, ISOLATED_TESTS, "5 passed", *options.split())


OLD_CLIENTS = """
import functools, os, boto3, pytest
from botocore.exceptions import ClientError

REAL = os.environ["AWS_ENDPOINT_URL"]
configured, resource = boto3.client("s3"), boto3.resource("s3")
explicit = boto3.client("s3", endpoint_url=REAL)
cached = functools.cache(lambda: boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"]))

def test_clients_from_import_time(rucket_env):
    item = {"Bucket": os.environ["REAL_BUCKET"], "Key": "precious"}
    for client in (configured, resource.meta.client):
        client.put_object(Bucket=rucket_env.name, Key="key")
        with pytest.raises(ClientError, match="NoSuchBucket"):
            client.delete_object(**item)
    explicit.head_object(**item)
    cached().list_buckets()

def test_cached_clients_get_faults(rucket_env, rucket_faults, rucket_server):
    rucket_faults.error("AccessDenied")
    for client in (configured, cached()):
        with pytest.raises(ClientError, match="AccessDenied"):
            client.list_buckets()
    rucket_server.client.list_buckets()

def test_faults_need_no_variables(rucket_bucket, rucket_faults):
    rucket_faults.error("AccessDenied")
    with pytest.raises(ClientError, match="AccessDenied"):
        cached().list_buckets()
    configured.head_bucket(Bucket=os.environ["REAL_BUCKET"])

def test_an_unused_rule(rucket_bucket, rucket_faults):
    rucket_faults.hang(key="typo")
    rucket_faults.clear()
"""


def test_old_clients_follow_the_fixtures_and_unused_rules_are_reported(tmp_path, rucket_bucket):
    item = {"Bucket": rucket_bucket.name, "Key": "precious"}
    rucket_bucket.client.put_object(**item)
    variables = rucket_bucket.environment | {"REAL_BUCKET": rucket_bucket.name}

    output = run_pytest(tmp_path, OLD_CLIENTS, "4 passed, 1 error", variables=variables)

    assert "UnusedRuleWarning: no request matched these fault rules: hang(key='typo')" in output
    rucket_bucket.client.head_object(**item)


EARLIER_FIXTURES = """
import contextlib, os, boto3, pytest
from botocore.exceptions import ClientError

s3 = boto3.client("s3")

@pytest.fixture(autouse=True)
def purge(request, monkeypatch):
    def delete(when):
        with contextlib.suppress(ClientError):
            s3.delete_object(Bucket=os.environ["REAL_BUCKET"], Key=f"{when} {request.node.name}")

    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "testing")
    delete("before")
    yield
    delete("after")

def test_env(rucket_env):
    assert os.environ["AWS_ACCESS_KEY_ID"] == rucket_env.access_key_id

def test_mock(rucket_s3):
    assert os.environ["AWS_ACCESS_KEY_ID"] == rucket_s3.access_key_id

def test_plain():
    pass
"""


def test_fixtures_that_start_earlier_cannot_reach_another_store(tmp_path, rucket_bucket):
    s3, name = rucket_bucket.client, rucket_bucket.name
    protected = [f"{when} test_{test}" for when in ("after", "before") for test in ("env", "mock")]
    for key in (*protected, "after test_plain"):
        s3.put_object(Bucket=name, Key=key)
    variables = rucket_bucket.environment | {"REAL_BUCKET": name}

    run_pytest(tmp_path, EARLIER_FIXTURES, "3 passed", variables=variables)

    assert [one["Key"] for one in s3.list_objects_v2(Bucket=name).get("Contents", ())] == protected


DECORATED_FUNCTION = """
import boto3
from rucket_platform.fixtures.mock import mock_s3

@mock_s3
def test_the_store_starts_empty():
    assert boto3.client("s3").list_buckets()["Buckets"] == []
"""


@pytest.mark.slow
def test_the_examples_for_moto_users_pass_with_pytest_and_unittest(tmp_path):
    variables = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.devnull}
    (tmp_path / "test_clock.py").write_text(*examples(GUIDE, "advance_clock"))
    (tmp_path / "test_function.py").write_text(DECORATED_FUNCTION)
    (tmp_path / "conftest.py").write_text(*examples(GUIDE, "def rucket_allowed_endpoints"))

    run_pytest(tmp_path, *examples(GUIDE, "unittest.TestCase"), "3 passed", variables=variables)
    done = subprocess.run(
        [sys.executable, "-W", "error", "-m", "unittest", "test_user"],
        cwd=tmp_path,
        env=os.environ | variables | mark(tmp_path) | {"TMPDIR": str(tmp_path / "tmp")},
        capture_output=True,
        text=True,
        check=False,
    )

    assert re.search(r"Ran 1 test in .*\n\nOK\n$", done.stderr), done.stderr
    assert_nothing_remains(tmp_path)


@WITH_AND_WITHOUT_XDIST
@pytest.mark.slow
def test_nothing_remains_after_pytest_is_killed(tmp_path, options):
    source = """
import pathlib, time

def test_waits(rucket_bucket):
    pathlib.Path("started").touch()
    time.sleep(120)
"""
    with start_pytest(tmp_path, source, *options.split()) as process:
        try:
            wait_until((tmp_path / "started").exists, "the test starts")
            assert any(" serve " in command for command in marked(tmp_path).values())
        finally:
            process.kill()

    assert_nothing_remains(tmp_path)


def test_the_plugin_is_harmless_without_its_extra(tmp_path):
    source = """
import sys

def test_nothing_is_imported():
    assert not {"aiohttp", "botocore", "httpx", "psutil", "pydantic", "rucket"} & set(sys.modules)
    sys.modules["boto3"] = None

def test_needs_the_extra(rucket_bucket):
    pass
"""
    assert "rucket[pytest]" in run_pytest(tmp_path, source, "1 passed, 1 error")


@pytest.mark.slow
def test_a_cluster_recovers_between_tests(tmp_path):
    source = """
def test_isolating_the_leader_elects_another(rucket_cluster):
    old = rucket_cluster.leader()
    rucket_cluster.isolate(old)
    new = rucket_cluster.leader()
    assert new is not old
    new.client.put_object(Bucket=rucket_cluster.bucket, Key="key", Body=bytes(2**20))
    for node in rucket_cluster.nodes:
        node.kill()

def test_nodes_stay_reachable_through_variables(rucket_env, rucket_cluster, monkeypatch):
    import boto3
    for name, value in rucket_cluster.nodes[0].environment.items():
        monkeypatch.setenv(name, value)
    boto3.client("s3").head_bucket(Bucket=rucket_cluster.bucket)

def test_all_nodes_are_back(rucket_cluster):
    for node in rucket_cluster.nodes:
        assert node.client.list_objects_v2(Bucket=rucket_cluster.bucket)["KeyCount"] == 0
"""
    run_pytest(tmp_path, examples(GUIDE, "rucket_cluster")[0] + source, "4 passed")


@pytest.mark.slow
def test_regions_recover_between_tests(tmp_path):
    source = """
import pytest

def test_a_cut_link_stops_replication(rucket_regions):
    rucket_regions.cut_link()
    rucket_regions.nodes[1].client.put_object(Bucket=rucket_regions.bucket, Key="key")
    with pytest.raises(Exception, match="call heal"):
        rucket_regions.wait_for_replication(timeout_s=1)
    rucket_regions.nodes[1].kill()

def test_a_write_is_readable_after_waiting(rucket_regions):
    for number in range(10):
        item = {"Bucket": rucket_regions.bucket, "Key": str(number)}
        rucket_regions.nodes[number % 2].client.put_object(**item, Body=bytes(2**20))
        rucket_regions.wait_for_replication()
        rucket_regions.nodes[1 - number % 2].client.head_object(**item)
"""
    run_pytest(tmp_path, examples(GUIDE, "rucket_regions")[0] + source, "3 passed")
