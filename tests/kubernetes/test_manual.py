"""The commands of `deploy-kubernetes.md`, typed on a local Kubernetes: `make kubernetes-test-all`.

The tests follow one another on the same release, which each leaves well.
"""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket_platform.wait import wait_until
from tests.deploy.project import REPOSITORY
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run, succeeds
from tests.kubernetes.images import NEXT_IMAGE, RUCKET_IMAGE
from tests.kubernetes.release import (
    BUCKET,
    WAIT_S_MAX,
    Release,
    differing,
    steady_writes,
    write_objects,
)
from tests.support.terminal import Terminal

pytestmark = pytest.mark.timeout(1500)
_CLASS: Final = "standard"
_PODS: Final = ["store-rucket-0", "store-rucket-1", "store-rucket-2"]
_SLOW_REMOVAL_S: Final = 20
_UPGRADE: Final = "helm upgrade store infra/charts/rucket -n storage --reset-then-reuse-values"


@pytest.fixture(scope="module")
def store() -> Release:
    """The manual's release."""
    return Release("storage", RUCKET_IMAGE, ["--set=settings.server.workers=1"], "store-rucket")


@pytest.fixture(scope="module")
def shell(cluster: Cluster, store: Release) -> Iterator[Terminal]:
    """A terminal in the checkout, for a Kubernetes with a default storage class."""
    cluster.add_storage_class(_CLASS, volumes_per_node=5, size_bytes=100 << 30, is_default=True)
    repository, _, tag = RUCKET_IMAGE.rpartition(":")
    image = f"{repository},image.tag={tag},settings.server.workers=1,podAntiAffinity=soft"
    made = Terminal(REPOSITORY, examples={"registry.example.com/rucket": image})
    made.environment["PATH"] = f"{store.helm_program.parent}:{made.environment['PATH']}"
    yield made
    print(store.last_words())
    run("kubectl", "delete", "namespace", "storage", "--ignore-not-found")


@pytest.fixture(scope="module")
def bodies() -> dict[str, bytes]:
    """All objects that the tests have written so far."""
    return {}


def test_three_commands_install_and_try_it(
    shell: Terminal, store: Release, bodies: dict[str, bytes]
) -> None:
    """The notes name the endpoint; each pod's failure domain is its zone and node."""
    notes = shell.type(
        "helm install store infra/charts/rucket -n storage --create-namespace "
        "--set image.repository=registry.example.com/rucket"
    )
    shell.type("kubectl -n storage rollout status statefulset/store-rucket")
    tried = shell.type("helm test store -n storage --logs")

    assert "https://store-rucket.storage.svc" in notes.out
    assert "the test object was written, read five times, and deleted" in tried.out
    assert shell.type("kubectl -n storage get pods").out.count("1/1") == len([*_PODS, "guard"])
    with store.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies |= write_objects(client, "first", 9)


def test_a_backup_in_another_store_is_restored_into_another_release(
    shell: Terminal, bodies: dict[str, bytes]
) -> None:
    """Both others are single servers, and both outlast an uninstall."""
    keys = ("auth.accessKey=AKIDEXAMPLE", "auth.secretKey=at-least-eight-characters")
    other, restored = (Release("storage", RUCKET_IMAGE, [], name, name) for name in ("far", "new"))
    other.upgrade("replicaCount=1", "settings.server.workers=1", "tls.enabled=false", *keys)
    with other.client_of_service() as client:
        client.create_bucket(Bucket="backups")
    url = "http://far.storage.svc"
    shell.examples["https://s3.eu-central-1.amazonaws.com"] = url
    shell.examples["backup.region=eu-central-1"] = "backup.region=us-east-1"

    shell.type(
        "kubectl -n storage create secret generic backups --from-literal=access_key=AKIDEXAMPLE "
        "--from-literal=secret_key=at-least-eight-characters"
    )
    shell.type(
        "helm upgrade store infra/charts/rucket -n storage --reset-then-reuse-values "
        "--set backup.target=s3://backups/rucket "
        "--set backup.url=https://s3.eu-central-1.amazonaws.com --set backup.region=eu-central-1 "
        "--set backup.existingSecret=backups"
    )
    _await_rollout(shell)
    shell.type("kubectl -n storage exec store-rucket-0 -- rucket backup")
    source = ("target=s3://backups/rucket", f"url={url}", "existingSecret=backups")
    restored.upgrade(
        "replicaCount=1", "settings.server.workers=1", *(f"backup.{s}" for s in source)
    )
    shell.type("kubectl -n storage exec new-0 -- rucket restore s3://backups/rucket")

    shell.type("helm uninstall new -n storage --wait")
    restored.upgrade("replicaCount=1", "settings.server.workers=1")
    restored.check("new-0", bodies)
    shell.type(f"{_UPGRADE} --set backup.target= --wait")
    shell.type("helm uninstall new far -n storage --wait")


def test_pods_come_and_go_with_their_objects(
    shell: Terminal, store: Release, bodies: dict[str, bytes]
) -> None:
    """One leaves by hand, the other by the job, whose log says how far it is."""
    with store.client_of_service() as client, steady_writes(client, "resizing") as written:
        shell.type(
            "helm upgrade store infra/charts/rucket -n storage --reset-then-reuse-values "
            "--set replicaCount=5 --wait"
        )
        assert len(store.nodes()) == 5
        shell.type(
            "kubectl -n storage exec store-rucket-0 -- "
            "rucket cluster remove-node store-rucket-4 -c /etc/rucket/rucket.toml"
        )
        wait_until(
            lambda: len(store.nodes()) == 4, timeout_s=WAIT_S_MAX, description="a node to leave"
        )
        shell.type("kubectl -n storage scale statefulset/store-rucket --replicas=4")
        shell.examples["24h"] = "24h --force-conflicts"  # after `kubectl scale`
        with ThreadPoolExecutor(1) as pool:
            log = pool.submit(_follow_job, Terminal(REPOSITORY))
            shell.type(
                "helm upgrade store infra/charts/rucket -n storage --reset-then-reuse-values "
                "--set replicaCount=3 --timeout 24h"
            )

    assert "waiting until store-rucket-3 has left the cluster" in log.result()
    assert store.nodes() == _PODS
    bodies |= written
    store.check("store-rucket-2", bodies)


def _follow_job(shell: Terminal) -> str:
    probe = ("kubectl", "-n", "storage", "logs", "job/store-rucket-remove-nodes")
    wait_until(lambda: succeeds(*probe), timeout_s=WAIT_S_MAX, description="the job to run")
    return shell.type("kubectl -n storage logs -f job/store-rucket-remove-nodes").all


def test_volumes_grow_without_a_restart(shell: Terminal, store: Release) -> None:
    """By the job; and by hand, as tools do it that run no jobs."""
    wait_until(
        lambda: sorted(store.identities()) == _PODS,
        timeout_s=WAIT_S_MAX,
        description="the pods of the test before to end",
    )
    pods = store.identities()

    with _slow_removal(store):
        shell.type(
            "helm upgrade store infra/charts/rucket -n storage --reset-then-reuse-values "
            "--set persistence.size=200Gi"
        )
    assert [_claimed(store, pod) for pod in _PODS] == ["200Gi"] * 3

    shell.examples["200Gi"] = "300Gi"
    shell.type(
        "kubectl -n storage patch pvc data-store-rucket-0 "
        """-p '{"spec": {"resources": {"requests": {"storage": "200Gi"}}}}'"""
    )
    shell.type("kubectl -n storage delete statefulset store-rucket --cascade=orphan")
    shell.type(f"{_UPGRADE} --set persistence.size=200Gi --no-hooks --wait")
    assert _claimed(store, _PODS[0]) == "300Gi"
    assert store.identities() == pods


@contextmanager
def _slow_removal(store: Release) -> Iterator[None]:
    """The StatefulSet outlasts its deletion, as where the garbage collector is busy."""
    name, finalizer = "statefulset/store-rucket", "example.com/slow"

    def set_finalizers(*names: str) -> None:
        patch = json.dumps({"metadata": {"finalizers": names}})
        store.kubectl("patch", name, "--type=merge", "-p", patch)

    def is_left_to_the_test() -> bool:
        metadata = store.get(name)["metadata"]
        return "deletionTimestamp" in metadata and metadata["finalizers"] == [finalizer]

    def let_go() -> None:
        wait_until(is_left_to_the_test, timeout_s=WAIT_S_MAX, description=f"the deletion of {name}")
        time.sleep(_SLOW_REMOVAL_S)
        set_finalizers()

    set_finalizers(finalizer)
    with ThreadPoolExecutor(1) as pool:
        collector = pool.submit(let_go)
        yield
        collector.result()


def _claimed(store: Release, pod: str) -> str:
    return str(store.get(f"pvc/data-{pod}")["spec"]["resources"]["requests"]["storage"])


def test_an_upgrade_goes_back_until_it_is_finished(
    cluster: Cluster, shell: Terminal, store: Release, bodies: dict[str, bytes]
) -> None:
    """A client writes all the while, and loses nothing."""
    cluster.load_next_image()
    upgrade = f"{_UPGRADE} --set image.tag={NEXT_IMAGE.rpartition(':')[2]} --wait"

    with store.client_of_service() as client, steady_writes(client, "upgrading") as written:
        assert "finish-upgrade" in shell.type(upgrade).out
        assert store.request("status")["upgrade"].startswith("not finished")
        shell.type("helm rollback store -n storage")
        _await_rollout(shell)
        assert store.get(f"pod/{_PODS[0]}")["spec"]["containers"][0]["image"] == RUCKET_IMAGE
        shell.type(upgrade)
        finished = shell.type(
            "kubectl -n storage exec store-rucket-0 -- "
            "rucket cluster finish-upgrade -c /etc/rucket/rucket.toml"
        )

    assert (
        f"the upgrade is finalized, and the cluster version is {NEWEST_CLUSTER_VERSION + 1}"
        in finished.out
    )
    bodies |= written
    store.check(_PODS[1], bodies)


def test_new_secrets_take_a_restart(
    shell: Terminal, store: Release, bodies: dict[str, bytes]
) -> None:
    """The root user's key is another one afterwards, and objects are as they were."""
    secret = json.dumps({"stringData": {"secret_key": "another-secret-key"}})
    store.kubectl("patch", "secret", "store-rucket", "--patch", secret)

    shell.type("kubectl -n storage rollout restart statefulset/store-rucket")

    _await_rollout(shell)
    store.check(_PODS[0], bodies)


def test_no_pod_restarts_while_a_drain_keeps_another_away(shell: Terminal, store: Release) -> None:
    """Kubernetes alone would restart the last pod, and the cluster would have no quorum."""
    node, second = (store.get(f"pod/{pod}")["spec"]["nodeName"] for pod in _PODS[:2])
    shell.type(f"kubectl drain {node} --delete-emptydir-data --force")

    refused = shell.type(f"{_UPGRADE} --set settings.logging.level=debug", expect=1)
    kept = shell.type(
        f"kubectl drain {second} --delete-emptydir-data --force --timeout=9s", expect=1
    )

    assert "pod store-rucket-0 isn't ready, and this upgrade would restart" in refused.err
    assert "disruption budget" in kept.err
    shell.type(f"kubectl uncordon {node} {second}")
    store.wait_for(_PODS[0], is_ready=True)


def test_a_node_that_is_lost_with_its_disks_is_replaced(
    cluster: Cluster, shell: Terminal, store: Release, bodies: dict[str, bytes]
) -> None:
    """The taint frees the pod; with a new claim it starts elsewhere, and the others fill it."""
    pod = store.get("pod/store-rucket-1")
    node = cluster.node(pod["spec"]["nodeName"])
    other = next(one for one in cluster.nodes if one is not node)
    cluster.add_volume(other, _CLASS, 300 << 30)
    cluster.cut_power(node)
    store.wait_for("store-rucket-1", is_ready=False)
    shell.examples["NODE"] = node.name

    shell.type("kubectl taint nodes NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
    wait_until(
        lambda: store.identities().get("store-rucket-1") not in {None, pod["metadata"]["uid"]},
        timeout_s=WAIT_S_MAX,
        description="the pod to be recreated",
    )
    shell.type(
        "kubectl -n storage delete pvc/data-store-rucket-1 pod/store-rucket-1 --force --wait=false"
    )

    _await_rollout(shell)
    store.check("store-rucket-1", bodies)
    node.switch_on()
    shell.type("kubectl taint nodes NODE node.kubernetes.io/out-of-service-")
    shell.type("helm uninstall store -n storage --wait")


def test_the_manifest_makes_the_same_without_helm(shell: Terminal, tmp_path: Path) -> None:
    """With the image chosen, as its first lines say."""
    manifest = "docs/examples/kubernetes/rucket.yaml"
    text = (REPOSITORY / manifest).read_text()
    made = shell.type("helm template rucket infra/charts/rucket --set auth.existingSecret=rucket")
    assert "kind: StatefulSet" in made.out
    (image,) = {line.split()[1] for line in text.splitlines() if line.strip().startswith("image:")}
    (tmp_path / "rucket.yaml").write_text(text.replace(image, RUCKET_IMAGE))
    shell.examples[manifest] = str(tmp_path / "rucket.yaml")

    header = text.partition("#\n#   ")[2].partition("#   kubectl apply")[0]
    run("bash", "-c", header.replace("\n#", "\n"))
    shell.type("kubectl apply -f docs/examples/kubernetes/rucket.yaml")

    shell.type("kubectl rollout status statefulset/rucket")
    with Release("default", RUCKET_IMAGE, [], "rucket").client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        assert differing(client, write_objects(client, "plain", 3)) == []
    shell.type("kubectl delete -f docs/examples/kubernetes/rucket.yaml")


def _await_rollout(shell: Terminal) -> None:
    shell.type(
        f"kubectl -n storage rollout status statefulset/store-rucket --timeout={WAIT_S_MAX}s"
    )
