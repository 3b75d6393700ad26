"""`substrate: kubernetes` by the real engine, on a local Kubernetes: `make kubernetes-test-all`.

The tests follow one another on the same stack, which each leaves well. Region eu has an endpoint
for this machine, and us has none.
"""

import json
from contextlib import closing
from typing import Any, Final

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, Project, create_bucket
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import NEXT_IMAGE, RUCKET_IMAGE
from tests.kubernetes.regions import REGIONS, declare_regions, service_of
from tests.kubernetes.release import (
    BUCKET,
    WAIT_S_MAX,
    await_objects,
    differing,
    s3_client,
    write_objects,
)
from tests.support.terminal import Terminal

pytestmark = pytest.mark.timeout(2400)
_NODE_PORT: Final = 30080
_FAULTS: Final = "pod-kill pod-freeze pod-cut-off pod-disk-full pod-delete"
_ENFORCE: Final = "kubectl label --overwrite namespace eu pod-security.kubernetes.io/enforce"


@pytest.fixture(scope="module")
def topology(cluster: Cluster) -> dict[str, Any]:
    """That of the stack file."""
    declared = declare_regions(cluster)
    pods = declared["regions"][0]["kubernetes"]
    pods["endpoint"] = f"http://{cluster.nodes[0].address}:{_NODE_PORT}"
    pods["values"]["service"] = {"type": "NodePort", "nodePort": _NODE_PORT}
    return declared


@pytest.fixture(scope="module")
def project(topology: dict[str, Any], tmp_path_factory: pytest.TempPathFactory) -> Project:
    """A checkout that has the stack file."""
    made = Project(tmp_path_factory.mktemp("stack"))
    made.declare(topology)
    return made


@pytest.fixture(scope="module")
def shell(project: Project) -> Terminal:
    """A terminal in it."""
    return project.terminal(examples={"STACK=kubernetes": f"STACK={STACK}"})


def test_two_regions_replicate(shell: Terminal) -> None:
    """Each has what was written to the other, and `status` asks both by their pods."""
    shell.type("make up STACK=kubernetes")

    assert "test is already up" in shell.type("make up").out
    with closing(_client(shell, "eu")) as eu, closing(_client(shell, "us")) as us:
        create_bucket(eu, BUCKET)
        await_objects(us, write_objects(eu, "eu", 9))
        await_objects(eu, write_objects(us, "us", 9))
    assert shell.type("make status").out.count("following") == len(REGIONS)
    lag = shell.type("kubectl -n us exec us-0 -- rucket geo status -c /etc/rucket/rucket.toml")
    assert "eu-central-1" in lag.out
    assert "equal" in shell.type("kubectl -n us exec us-0 -- rucket geo verify").out
    assert "scrub" in shell.type("make run REGION=us ARGS='admin job list'").out
    assert shell.type("make logs ARGS='--lines 2'").out.count("us/us-0 | ") == 2


def test_loads_find_a_region_by_the_name_of_its_stack(shell: Terminal) -> None:
    """A region without an endpoint is refused with the key that it lacks."""
    load = f"make load ARGS='--stack {STACK} --concurrency 2 --duration-s 5 --region"

    shell.type(f"{load} eu'")

    assert "`kubernetes.endpoint` of region us" in shell.type(f"{load} us'", expect=2).err


def test_pods_that_are_broken_on_purpose_come_back(shell: Terminal) -> None:
    """Clients lose nothing. A namespace that forbids a cut is named with the remedy."""
    chaos = f"make chaos ARGS='--stack {STACK} --region eu' SCENARIOS="
    shell.type(f"{_ENFORCE}=restricted")
    assert f"{_ENFORCE}=privileged" in shell.type(f"{chaos}pod-cut-off", expect=2).err
    shell.type(f"{_ENFORCE}=privileged")

    judged = shell.type(f"{chaos}'{_FAULTS}'")

    print(judged.out)
    assert judged.out.count("to become ready during recovery") == len(_FAULTS.split())


def test_no_pod_is_broken_unasked_where_data_is_kept(
    project: Project, topology: dict[str, Any], shell: Terminal
) -> None:
    """Without a terminal to ask in, an option has to confirm it."""
    project.declare({**topology, "data": "keep"})
    shell.type("make up")

    refused = shell.type(f"make chaos SCENARIOS=pod-kill ARGS='--stack {STACK}'", expect=2).err

    assert "faults would be injected on eu-0, eu-1, eu-2. Pass --yes to confirm" in refused


def test_an_upgrade_that_fails_stops_at_one_pod_of_one_region(
    project: Project, topology: dict[str, Any], shell: Terminal
) -> None:
    """`up` names the pod and the reason, and `make rollback` mends it."""
    missing = f"{RUCKET_IMAGE}-missing"
    project.declare({**topology, "image": missing, "start_timeout_s": 60})

    refused = shell.type("make up", expect=2).err

    assert "-2 isn't ready:" in refused
    assert "was left unchanged" in refused
    assert _images().count(missing) == 1
    project.declare({**topology, "image": missing})
    shell.type("make rollback STACK=kubernetes")
    assert set(_images()) == {RUCKET_IMAGE}


def test_an_upgrade_goes_back_until_it_is_finished(
    cluster: Cluster, project: Project, topology: dict[str, Any], shell: Terminal
) -> None:
    """Afterwards the image before refuses the data in one pod, and `make up` mends that."""
    cluster.load_next_image()
    topology["image"] = NEXT_IMAGE
    project.declare(topology)

    assert "upgrade of eu, us is not finalized" in shell.type("make up").out
    assert shell.type("make finish STACK=kubernetes").out.count("is finalized") == len(REGIONS)

    project.declare({**topology, "start_timeout_s": 90})
    assert "the upgrade is finalized, so" in shell.type("make rollback", expect=2).err
    project.declare(topology)
    assert "not finalized" not in shell.type("make up").out
    assert set(_images()) == {NEXT_IMAGE}


def test_a_region_goes_once_the_other_has_all_that_it_had(
    project: Project, topology: dict[str, Any], shell: Terminal
) -> None:
    """Its last writes included; `make down` leaves neither pods nor claims."""
    with closing(_client(shell, "eu")) as eu, closing(_client(shell, "us")) as us:
        bodies = write_objects(us, "last", 9)
        project.declare({**topology, "regions": topology["regions"][:1]})
        shell.type("make up")
        assert differing(eu, bodies) == []

    shell.type("make down")
    wait_until(
        lambda: not any(run("kubectl", "-n", name, "get", "pods,pvc") for name in REGIONS),
        timeout_s=WAIT_S_MAX,
        description="pods and claims to be gone",
    )


def _images() -> list[str]:
    path = "-o=jsonpath={.items[*].spec.containers[0].image}"
    servers = ("get", "pods", "--selector=statefulset.kubernetes.io/pod-name", path)
    return [one for name in REGIONS for one in run("kubectl", "-n", name, *servers).split()]


def _client(shell: Terminal, name: str) -> S3Client:
    region = json.loads(shell.type("make -s outputs SHOW_SECRETS=1").out)["regions"][name]
    keys = (region["access_key_id"], region["secret_access_key"])
    return s3_client(service_of(name), *keys, region=region["s3_region"])
