"""Traces of requests to real servers, as a collector gets them."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

from tests.crash.workload import connect
from tests.functional.replication_rules import (
    create_versioned,
    replicate,
    replication_rule,
    target_settings,
)
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, RucketProcess, free_ports
from tests.support.trace_collector import Span, TraceCollector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.support.toml_text import Toml

_PARENT_ID = "b7ad6b7169203331"
_CLIENT, _SERVER = 3, 2


@pytest.fixture
def collector() -> Iterator[TraceCollector]:
    with TraceCollector() as collector:
        yield collector


def _config(url: str, **tracing: Toml) -> dict[str, Any]:
    return {
        "tracing": {"url": url, **tracing},
        "logging": {"format": "json"},
        "server": {"workers": 1},
    }


def _trace(s3: Any, trace_id: str) -> None:
    """Has all further requests of a client belong to a trace."""

    def add(request: Any, **_: object) -> None:
        request.headers["traceparent"] = f"00-{trace_id}-{_PARENT_ID}-01"

    s3.meta.events.register("before-send.s3", add)


def _below(spans: list[Span], above: Span) -> list[Span]:
    return [span for span in spans if span.parent_id == above.span_id]


def _has_parents(spans: list[Span]) -> bool:
    """Whether the parent of each span has arrived: each process sends its own."""
    return {span.parent_id for span in spans} <= {_PARENT_ID, *(span.span_id for span in spans)}


def test_a_request_continues_the_trace_of_its_client(
    tmp_path: Path, collector: TraceCollector
) -> None:
    """And says so in the log. Of keys there is nothing."""
    trace_id = os.urandom(16).hex()
    config = _config(collector.url, sample_ratio=0.0, headers=["x-token: s3cret"])
    with RucketProcess(tmp_path, config) as server:
        s3 = connect(server.endpoint, ROOT)
        s3.create_bucket(Bucket="photos")
        _trace(s3, trace_id)
        s3.put_object(Bucket="photos", Key="private-name", Body=b"x" * 20_000)

        spans = collector.await_spans(trace_id, lambda spans: len(spans) >= 2)
        sent = 'rucket_trace_spans_total{outcome="sent"}'
        wait_until(lambda: server.metrics().count(sent) == 1, "sent spans are counted")

    request = next(span for span in spans if span.parent_id == _PARENT_ID)
    assert (request.name, request.kind, request.is_error) == ("PutObject", _SERVER, False)
    assert request.attributes["aws.s3.bucket"] == "photos"
    assert request.attributes["http.response.status_code"] == 200
    assert request.attributes["http.request.body.size"] >= 20_000
    # The commit is repeated if the declarations of the new server overtake it.
    commits = _below(spans, request)
    assert {(each.name, each.kind) for each in commits} == {("commit", _CLIENT)}
    assert sum(each.duration_s for each in commits) <= request.duration_s
    assert "private-name" not in str(collector.spans)
    assert {span.trace_id for span in collector.spans} == {trace_id}
    assert collector.headers[0]["x-token"] == "s3cret"
    log = server.log_path.read_text()
    logged = [json.loads(line) for line in log.splitlines() if trace_id in line]
    assert [line["operation"] for line in logged] == ["PutObject"]
    assert "s3cret" not in log


def test_a_request_with_garbage_begins_a_trace_of_its_own(
    tmp_path: Path, collector: TraceCollector
) -> None:
    """As one without. Keys are shown if the operator asks for them, signatures never."""
    with RucketProcess(
        tmp_path, _config(collector.url, sample_ratio=1, include_keys=True)
    ) as server:
        s3 = connect(server.endpoint, ROOT)
        s3.create_bucket(Bucket="photos")
        _trace(s3, "garbage")
        s3.put_object(Bucket="photos", Key="name", Body=b"x")

    assert "Health" not in {span.name for span in collector.spans}
    [span] = [span for span in collector.spans if span.name == "PutObject"]
    assert span.parent_id == ""
    assert span.attributes["url.path"] == "/photos/name"
    assert len({span.trace_id for span in collector.spans if span.kind == _SERVER}) >= 2


def test_requests_are_answered_while_the_collector_is_away(tmp_path: Path) -> None:
    """And the server ends in time."""
    url = f"http://127.0.0.1:{free_ports(1)[0]}"
    with RucketProcess(tmp_path, _config(url, sample_ratio=1)) as server:
        s3 = connect(server.endpoint, ROOT)
        s3.create_bucket(Bucket="photos")
        for _ in range(50):
            s3.put_object(Bucket="photos", Key="name", Body=b"x")
        assert s3.get_object(Bucket="photos", Key="name")["Body"].read() == b"x"


def test_nodes_of_a_cluster_are_in_one_trace(tmp_path: Path, collector: TraceCollector) -> None:
    """The way of a body to its replicas and fragments, the commit, and the way back."""
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        server.config["tracing"] = {"url": collector.url, "sample_ratio": 0.0}

    def trace(size_bytes: int, *, reads: bool = False) -> tuple[list[str], set[str]]:
        """What is below a request, and the nodes that have answered the one which was asked."""
        trace_id, s3 = os.urandom(16).hex(), cluster.client("one")
        _trace(s3, trace_id)
        if reads:
            assert len(s3.get_object(Bucket="shared", Key="name")["Body"].read()) == size_bytes
        else:
            s3.put_object(Bucket="shared", Key="name", Body=os.urandom(size_bytes))

        def is_whole(spans: list[Span]) -> bool:
            calls = [span for span in spans if "rucket.node" in span.attributes]
            answered = all(_below(spans, call) for call in calls)
            # The call of the last replica may end after the request, which a write quorum answers.
            node_count = len({span.maker["service.instance.id"] for span in spans})
            are_all = reads or (node_count == len(cluster.servers) and _has_parents(spans))
            is_ended = any(span.parent_id == _PARENT_ID for span in spans)
            return bool(calls) and answered and are_all and is_ended

        spans = collector.await_spans(trace_id, is_whole)
        request = next(span for span in spans if span.parent_id == _PARENT_ID)
        assert request.maker["service.instance.id"] == "one"
        answers = [answer for call in _below(spans, request) for answer in _below(spans, call)]
        assert {answer.kind for answer in answers} == {_SERVER}
        names = sorted({span.name for span in _below(spans, request)})
        if not reads and "read barrier" in names:
            names.remove("read barrier")  # These PUTs skip it once the cluster version is raised.
        return names, {str(answer.maker["service.instance.id"]) for answer in answers}

    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")

        others = {"two", "three"}
        assert trace(20_000) == (["commit", "send replicas"], others)
        assert trace(400_000) == (["commit", "send replica"], others)
        assert trace(2_000_000) == (["commit", "send replica"], others)
        cluster.await_stored("one", "shared", "name")
        blobs = (cluster.servers["one"].data_dir / "blobs").rglob("*")
        [lost] = [path for path in blobs if 2_000_000 <= path.stat().st_size < 2_100_000]
        lost.unlink()
        names, nodes = trace(2_000_000, reads=True)
        # The size is a separate request until the new cluster has raised its version.
        assert set(names) - {"find replica"} == {"read barrier", "read replica"}
        assert nodes <= others


@pytest.mark.slow
def test_a_request_that_another_region_answers_is_one_trace(
    tmp_path: Path, collector: TraceCollector
) -> None:
    """As is a write that waits for the other region."""
    tracing = {"tracing": {"url": collector.url, "sample_ratio": 0.0}}
    pair = Regions(tmp_path, dict.fromkeys(NAMES, tracing))
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="near")
        wait_until(lambda: us.list_buckets()["Buckets"], "the bucket is there")
        options = ("--consistency", "Global", "--reads", "HomeRegion")
        placed = pair.geo_command(NAMES[0], "bucket", "near", *options)
        wait_until(lambda: pair.geo_command(NAMES[1], "bucket", "near") == placed, "it is known")
        eu.put_object(Bucket="near", Key="of-the-home", Body=b"x")

        def is_traced(request: Callable[[Any], object], call: str, answer: str) -> bool:
            client, trace_id = pair.client(NAMES[1]), os.urandom(16).hex()
            _trace(client, trace_id)
            request(client)
            spans = collector.await_spans(
                trace_id,
                lambda spans: (
                    {span.maker["cloud.region"] for span in spans} == {*NAMES}
                    and _has_parents(spans)
                ),
            )
            return any(
                [(each.name, each.maker["cloud.region"]) for each in _below(spans, span)]
                == [(answer, NAMES[0])]
                for span in spans
                if span.name == call
            )

        def put(client: Any) -> None:
            client.put_object(Bucket="near", Key="key", Body=b"x")

        def get(client: Any) -> None:
            client.get_object(Bucket="near", Key="of-the-home")

        assert is_traced(put, "ask region", "answer region")
        # Until the home region has confirmed the bucket's settings, the key is fetched instead.
        wait_until(lambda: is_traced(get, "forward", "GetObject"), "a read is forwarded")


def test_replicas_for_another_store_are_traced_there(
    tmp_path: Path, collector: TraceCollector
) -> None:
    """No request asks for them, so they begin traces."""
    config = _config(collector.url, sample_ratio=1)
    with RucketProcess(tmp_path / "there", config) as there:
        targets = {"replication": {"targets": [target_settings("there", there)]}}
        with RucketProcess(tmp_path / "here", {**config, **targets}) as here:
            s3 = connect(here.endpoint, ROOT)
            create_versioned(s3, "photos")
            create_versioned(connect(there.endpoint, ROOT), "copies")
            replicate(s3, "photos", replication_rule("arn:aws:s3:there::copies"))
            s3.put_object(Bucket="photos", Key="name", Body=b"x")

            def copied() -> list[Span]:
                return [
                    span
                    for span in collector.spans
                    if span.name == "PutObject" and span.attributes["aws.s3.bucket"] == "copies"
                ]

            wait_until(copied, "the replica is traced")
            [answered] = copied()
            spans = collector.await_spans(answered.trace_id, lambda spans: len(spans) >= 3)

    asked = next(span for span in spans if span.span_id == answered.parent_id)
    assert (asked.name, asked.kind, asked.parent_id) == ("ask server", _CLIENT, "")
    assert asked.attributes["http.request.method"] == "PUT"
