"""Three servers that are one cluster: real processes, killed, halted and emptied."""

from __future__ import annotations

import json
import os
import shutil
import time
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from rucket.cluster.log.proposals import PROPOSAL_TIMEOUT_S
from tests.functional.access_logs import allow, enable, lines
from tests.support.clients import client_of
from tests.support.cluster import (
    NAMES,
    QUICK_REBALANCING,
    Cluster,
    await_health,
    blob_files_of,
)
from tests.support.forked_rucket import run_rucket
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import RucketProcess, free_port_pair

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")
        yield cluster


def test_what_one_server_answers_all_show_at_once(cluster: Cluster) -> None:
    """Objects of all sizes, and listings."""
    clients = [cluster.client(name) for name in NAMES]
    for number in range(12):
        body = os.urandom((10, 20_000, 2_000_000)[number % 3])
        clients[number % 3].put_object(Bucket="shared", Key=f"seen/{number}", Body=body)
        for client in clients:
            got = client.get_object(Bucket="shared", Key=f"seen/{number}")["Body"].read()
            assert got == body
            listed = client.list_objects_v2(Bucket="shared", Prefix="seen/")
            assert listed["KeyCount"] == number + 1


def test_a_cached_response_never_outlives_a_write_on_another_node(cluster: Cluster) -> None:
    clients = [cluster.client(name) for name in NAMES]
    for number in range(6):
        body = b"%d" % number
        clients[number % 3].put_object(Bucket="shared", Key="cached", Body=body)
        for client in clients * 4:
            assert client.get_object(Bucket="shared", Key="cached")["Body"].read() == body


def test_small_replicas_are_packed_into_mirrors(cluster: Cluster) -> None:
    body, data_dir = os.urandom(20_000), str(cluster.servers["two"].data_dir)

    def is_packed() -> bool:
        """Replicas are files until the new cluster has raised its version."""
        cluster.client("one").put_object(Bucket="shared", Key="packed", Body=body)
        cluster.await_stored("one", "shared", "packed")
        (blob,) = cluster.request("one", "locate", "shared", "packed")["blobs"]
        inspected = run_rucket("inspect", "blob", blob["blob_id"], "-d", data_dir, "-f", "json")
        return inspected.returncode == 0 and ".mirror" in json.loads(inspected.stdout)["path"]

    wait_until(is_packed, "a replica is in a mirror")

    assert cluster.client("two").get_object(Bucket="shared", Key="packed")["Body"].read() == body


def test_each_node_delivers_the_access_log_of_its_own_requests(cluster: Cluster) -> None:
    """Whichever node leads."""
    s3 = cluster.client("one")
    s3.create_bucket(Bucket="logged")
    s3.create_bucket(Bucket="logs")
    allow(s3, "logs")
    enable(s3, "logged", "logs")
    for name in NAMES:
        cluster.client(name).put_object(Bucket="logged", Key=f"by-{name}", Body=b"x")

    def are_delivered() -> bool:
        return {f"by-{name}" for name in NAMES} <= {line["key"] for line in lines(s3, "logs")}

    wait_until(are_delivered, "all three logs are there")


def _metrics(cluster: Cluster, name: str) -> dict[str, float]:
    lines = cluster.servers[name].metrics().splitlines()
    return {
        sample.partition("{")[0] if "node=" not in sample else sample: float(value)
        for sample, _, value in (line.rpartition(" ") for line in lines if line[:1] != "#")
        if sample.startswith("rucket_cluster_")
    }


@pytest.mark.thorough
def test_metrics_say_who_leads_and_which_voters_can_be_reached(cluster: Cluster) -> None:
    """A voter that is killed is missed within seconds, by each of the others."""

    def of_all(metric: str) -> list[float | None]:
        return [_metrics(cluster, name).get(f"rucket_cluster_{metric}") for name in NAMES]

    def are_clocks_close() -> bool:
        seen = _metrics(cluster, "two")
        clocks = [value for sample, value in seen.items() if "clock_deviation" in sample]
        return len(clocks) == 3 and max(map(abs, clocks)) < 0.5

    # Each node renews its metrics at its own moments.
    wait_until(lambda: of_all("voters_in_reach") == [3, 3, 3], "all voters are in reach")
    wait_until(lambda: of_all("voters") == [3, 3, 3], "all nodes are voters")
    wait_until(lambda: of_all("has_leader") == [1, 1, 1], "all nodes have a leader")
    wait_until(
        lambda: of_all("is_leader") == [name == cluster.leader("one") for name in NAMES],
        "the leader alone says that it leads",
    )
    wait_until(are_clocks_close, "three clocks are compared, and close")

    leader = cluster.leader("one")
    lost = next(name for name in NAMES if name != leader)
    cluster.servers[lost].kill()
    for name in set(NAMES) - {lost}:
        wait_until(
            lambda name=name: _metrics(cluster, name)["rucket_cluster_voters_in_reach"] == 2,
            f"{name} misses {lost}",
        )
    cluster.servers[lost].start()


def test_nothing_is_lost_with_the_server_that_leads(cluster: Cluster) -> None:
    """Its clients go elsewhere; those of others notice next to nothing."""
    leader = cluster.leader("one")
    others = [name for name in NAMES if name != leader]
    cluster.client(leader).put_object(Bucket="shared", Key="last", Body=b"by the leader")

    cluster.servers[leader].kill()
    for number in range(10):
        client = cluster.client(others[number % 2])
        client.put_object(Bucket="shared", Key=f"after/{number}", Body=b"%d" % number)

    for name in others:
        got = cluster.client(name).get_object(Bucket="shared", Key="last")["Body"].read()
        assert got == b"by the leader"
    cluster.servers[leader].start()
    client = cluster.client(leader)
    assert client.list_objects_v2(Bucket="shared", Prefix="after/")["KeyCount"] == 10
    assert cluster.leader(leader) != leader


@pytest.mark.thorough
def test_a_server_that_lost_its_disk_is_filled_again(cluster: Cluster) -> None:
    """It answers for what it lacks meanwhile, and has a copy of its own in the end."""
    body = os.urandom(300_000)
    cluster.client("two").put_object(Bucket="shared", Key="kept", Body=body)
    lost = cluster.servers["three"]

    lost.kill()
    shutil.rmtree(lost.data_dir)
    lost.start()

    assert cluster.client("three").get_object(Bucket="shared", Key="kept")["Body"].read() == body
    wait_until(lambda: blob_files_of(lost, 300_000), "it has a copy of its own")
    wait_until(
        lambda: {each["role"] for each in cluster.view("one")["members"]} == {"leader", "follower"},
        "it is a voter again",
    )


def _ask_for_what_is_here(params: dict[str, Any], **_: object) -> None:
    params["headers"]["x-rucket-consistency"] = "local"


@pytest.mark.thorough
def test_without_a_majority_nothing_is_promised(cluster: Cluster) -> None:
    """Soon, and clearly, unless a reader asks for no promise; and all goes on by itself when the
    others are back.
    """
    cluster.client("one").put_object(Bucket="shared", Key="before", Body=b"x")
    for route in ("cluster", "cluster/read", "cluster?maintenance=true"):
        await_health(cluster, route, 200)
    reader = cluster.client("one")
    for _ in range(4):  # A cached response must be refused too.
        reader.get_object(Bucket="shared", Key="before")["Body"].read()
    halted = [cluster.servers[name] for name in ("two", "three")]
    halted_processes = [each for server in halted for each in server.processes()]
    for process in halted_processes:
        process.suspend()
    try:
        client = cluster.client("one", attempts=1)

        def refusal() -> str:
            try:
                client.put_object(Bucket="shared", Key="during", Body=b"x")
            except ClientError as error:
                return str(error.response["Error"]["Code"])
            return ""

        wait_until(lambda: refusal() == "ServiceUnavailable", "a write is refused")
        started_s = time.perf_counter()
        assert refusal() == "ServiceUnavailable"
        assert time.perf_counter() - started_s < PROPOSAL_TIMEOUT_S / 2, "the write timed out"
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            client.get_object(Bucket="shared", Key="before")
        client.meta.events.register("before-call.s3", _ask_for_what_is_here)
        assert client.get_object(Bucket="shared", Key="before")["Body"].read() == b"x"
        assert client.list_objects_v2(Bucket="shared", Prefix="before")["KeyCount"] == 1
        assert refusal() == "ServiceUnavailable"
        for route in ("cluster", "cluster/read", "cluster?maintenance=true"):
            await_health(cluster, route, 503)
    finally:
        for process in halted_processes:
            process.resume()

    cluster.servers["one"].wait_ready()
    cluster.client("two").put_object(Bucket="shared", Key="after", Body=b"x")


@pytest.mark.thorough
def test_a_server_with_data_becomes_the_first_of_a_cluster_and_goes_on_alone(
    tmp_path: Path,
) -> None:
    """Nothing is copied by hand. When the others are lost for good, what it has is a server's."""
    body = os.urandom(200_000)
    alone = RucketProcess(tmp_path / "alone")
    with alone:
        client = client_of(alone)
        client.create_bucket(Bucket="old")
        client.put_object(Bucket="old", Key="kept", Body=body)
    cluster = Cluster(tmp_path, alone)

    with ExitStack() as stack:
        cluster.start(stack)
        for name in NAMES:
            got = cluster.client(name).get_object(Bucket="old", Key="kept")["Body"].read()
            assert got == body
        cluster.client("three").put_object(Bucket="old", Key="new", Body=body[:100_000])
        for key in ("kept", "new"):
            cluster.await_stored("one", "old", key)

    left = cluster.servers["one"]
    refused = run_rucket("serve", "-d", str(left.data_dir), "--check")
    assert refused.returncode
    assert "rucket cluster recover" in refused.stderr
    _run_offline("recover", "-d", str(left.data_dir), "--yes")
    left.config["cluster"] = {}
    with left:
        client = client_of(left)
        assert client.get_object(Bucket="old", Key="kept")["Body"].read() == body
        assert client.get_object(Bucket="old", Key="new")["Body"].read() == body[:100_000]
        client.put_object(Bucket="old", Key="newer", Body=b"x")


@pytest.mark.thorough
def test_a_cluster_grows_and_shrinks(tmp_path: Path) -> None:
    """From three to five nodes and back to four, while it is used; nothing is missing at any
    time.
    """
    cluster = Cluster(tmp_path, timers=QUICK_REBALANCING)
    bodies: dict[str, bytes] = {}

    def check(name: str) -> None:
        client = cluster.client(name)
        for key, body in bodies.items():
            assert client.get_object(Bucket="shared", Key=key)["Body"].read() == body

    def put_some(name: str) -> None:
        for number in range(6):
            key, body = f"{name}/{number}", os.urandom((100, 1 << 21)[number % 2])
            cluster.client(name).put_object(Bucket="shared", Key=key, Body=body)
            bodies[key] = body

    def nodes() -> dict[str, dict[str, Any]]:
        return {node["name"]: node for node in cluster.request("two", "list-nodes")["nodes"]}

    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")
        put_some("one")
        for name in ("four", "five"):
            peer = f"{name}=127.0.0.1:{free_port_pair()}"
            assert cluster.request("one", "add-node", peer, "--dry-run")["is_planned"]
            cluster.request("one", "add-node", peer)
            cluster.servers[name] = cluster.server(name, peer)
            cluster.servers[name].spawn()
            stack.callback(cluster.servers[name].kill)
            cluster.servers[name].wait_ready()
            check(name)
        wait_until(
            lambda: {each["role"] for each in nodes().values()} == {"leader", "follower"}, "5"
        )
        put_some("five")
        check("four")

        cluster.remove("five", "one")
        wait_until(lambda: "one" not in nodes(), "it has left", 2 * WAIT_S_MAX)
        cluster.servers["one"].kill()
        check("five")
        wait_until(lambda: _is_settled(cluster, "two"), "all is where it should be")
        cluster.servers["two"].kill()
        check("three")


@pytest.mark.thorough
def test_after_a_node_has_left_any_two_others_may_be_lost(tmp_path: Path) -> None:
    """Of five nodes four are left, and what had five fragments has four: an object, and a part of
    an upload under way.
    """
    names = ("one", "two", "three", "four", "five")
    cluster, body = Cluster(tmp_path, names=names, timers=QUICK_REBALANCING), os.urandom(7 << 20)
    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="kept")
        client.put_object(Bucket="kept", Key="whole", Body=body)
        place = {"Bucket": "kept", "Key": "in parts"}
        upload = {**place, "UploadId": client.create_multipart_upload(**place)["UploadId"]}
        etag = client.upload_part(**upload, PartNumber=1, Body=body)["ETag"]
        before = client.head_object(Bucket="kept", Key="whole")

        cluster.remove("one", "five")
        wait_until(lambda: len(_nodes(cluster)) == 4, "it has left", 2 * WAIT_S_MAX)
        cluster.servers["five"].kill()
        wait_until(lambda: _is_settled(cluster), "all have theirs")
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        client.complete_multipart_upload(**upload, MultipartUpload=parts)
        after = client.head_object(Bucket="kept", Key="whole")
        assert (after["ETag"], after["LastModified"]) == (before["ETag"], before["LastModified"])
        for key in ("whole", "in parts"):
            cluster.await_stored("one", "kept", key)
        for name in names[:4]:  # a local read knows only what its node has applied
            cluster.client(name).head_object(**place)

        for lost in (("one", "two"), ("three", "four")):
            for name in lost:
                cluster.servers[name].kill()
            for name in {*names[:4]} - {*lost}:
                client = cluster.client(name)
                client.meta.events.register("before-call.s3", _ask_for_what_is_here)
                for key in ("whole", "in parts"):
                    assert client.get_object(Bucket="kept", Key=key)["Body"].read() == body
            for name in lost:
                cluster.servers[name].spawn()
            for name in lost:
                cluster.servers[name].wait_ready()


@pytest.mark.thorough
def test_what_is_left_of_a_large_cluster_begins_anew(tmp_path: Path) -> None:
    """Two of four nodes are lost for good; the others have all that there was."""
    names = ("one", "two", "three", "four")
    cluster = Cluster(tmp_path, names=names)
    bodies = {str(number): os.urandom((20_000, 1 << 21)[number % 2]) for number in range(10)}
    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="kept")
        for key, body in bodies.items():
            client.put_object(Bucket="kept", Key=key, Body=body)
        for key in bodies:
            cluster.await_stored("one", "kept", key)
        wait_until(lambda: _is_settled(cluster), "all have theirs")
        wait_until(lambda: len(_learners(cluster)) == 1, "three nodes are voters")
        (learner,) = _learners(cluster)
        best = next(name for name in names if name != learner)
        assert cluster.client(best).list_objects_v2(Bucket="kept")["KeyCount"] == len(bodies)

    left = {name: str(cluster.servers[name].data_dir) for name in (best, learner)}
    said = _run_offline("recover", "-d", left[best], "--yes")
    assert "stores only some of the cluster's objects" in said
    _run_offline("keep-blobs", "-d", left[learner], "--yes")
    again = Cluster(tmp_path / "again", names=("new", best, learner))
    for name in (best, learner):
        again.servers[name].data_dir.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(left[name], again.servers[name].data_dir)
        again.servers[name].config["auth"] = cluster.servers[name].config["auth"]
    key = (again.servers[best].data_dir / "keys" / "sealing.key").read_bytes().hex()
    for server in again.servers.values():
        server.config["auth"] = {**server.config["auth"], "sealing_key": key}

    with ExitStack() as stack:
        again.start(stack)
        for name in again.servers:
            client = again.client(name)
            for key, body in bodies.items():
                assert client.get_object(Bucket="kept", Key=key)["Body"].read() == body


def _nodes(cluster: Cluster, asked: str = "one") -> list[dict[str, Any]]:
    nodes: list[dict[str, Any]] = cluster.request(asked, "list-nodes")["nodes"]
    return nodes


def _learners(cluster: Cluster) -> list[str]:
    return [node["name"] for node in _nodes(cluster) if node["role"] == "learner"]


def _is_settled(cluster: Cluster, asked: str = "one") -> bool:
    """Whether each node reports its repair backlog, and that is empty."""
    return all(node["work"] and not any(node["work"]) for node in _nodes(cluster, asked))


def _run_offline(*words: str) -> str:
    ran = run_rucket("cluster", *words)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout
