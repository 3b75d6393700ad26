"""A rate bounds every request, and throttling of unmeasured requests never fails a store.

A slow machine only lowers a rate, so these tests require minimum durations.
"""

import time
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from loadtests.errors import LoadTestError
from loadtests.generator.engine import Engine
from loadtests.generator.meter import Meter, Request, RequestFailed
from loadtests.generator.users import MixUser, WorkerContext
from loadtests.outcome import Outcome
from loadtests.plan import Period
from loadtests.recording import merged
from loadtests.verdict import judge
from rucket_platform.clients import retries
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.pacing import Pacer
from rucket_platform.clients.s3 import retrying_client
from tests.unit.loadtests.generator.measuring import measure

RATE = 50


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch):
    monkeypatch.setattr(retries, "_PAUSE_S_MAX", 0)


@pytest.fixture
def engine_for(context_for):
    def create(rate_max=None, **flags):
        work = context_for(**flags)
        plan = replace(work.plan, rate_max=rate_max, concurrency=8)
        return Engine(WorkerContext(plan, work.account))

    return create


def error_count(engine):
    return merged(engine.work.meter.recording.totals(-1).values()).errors.total()


def test_idle_time_allows_no_burst():
    now_s = 0
    pacer = Pacer(4, lambda: now_s)
    now_s = 60
    assert [pacer.reserve() for _ in range(3)] == [0, 0.25, 0.5]


def test_the_rate_bounds_the_preload_the_read_back_and_their_retries(store, engine_for):
    engine = engine_for(RATE, objects=10)
    refused = set()

    def refuse_once(request):
        is_new = (request.command, request.key) not in refused
        refused.add((request.command, request.key))
        return is_new and request.respond(429)

    store.intercept = refuse_once
    for phase, method in ((engine.preload, "PUT"), (engine.read_back, "GET")):
        started_s = time.perf_counter()
        phase()
        assert store.count(method) == 20
        assert time.perf_counter() - started_s >= 19 / RATE
    assert (error_count(engine), engine.work.meter.recording.verified_reads) == (0, 10)


def test_the_rate_bounds_each_attempt_of_the_set_up_and_the_cleanup(store):
    store.intercept = lambda request: store.count("PUT") < 8 and request.respond(429)
    connection = Connection(store.url, "eu", "key", "secret", pacer=Pacer(5))
    with closing(retrying_client(connection)) as client:
        started_s = time.perf_counter()
        client.put_object(Bucket="bucket", Key="key")
    assert time.perf_counter() - started_s >= 6.9 / 5


def test_the_rate_bounds_each_request_of_an_operation(store, context_for):
    store.intercept = lambda request: request.respond(200, b"<UploadId>1</UploadId>")
    work = context_for(mix="create", sizes="100")
    work.plan = replace(work.plan, workload=replace(work.plan.workload, part_size=10))
    started_s = time.perf_counter()

    measure(work, Period(0.4, rate=RATE))

    # Twenty turns start at most two uploads of twelve requests.
    assert len(store.requests) <= 24
    assert time.perf_counter() - started_s >= (len(store.requests) - 2) / RATE


def test_the_wait_between_two_pages_is_neither_latency_nor_a_stall():
    now_s = 0

    def wait():
        nonlocal now_s
        now_s += 30

    meter = Meter(["a"], lambda: now_s)
    meter.begin(Period(60))
    with Request(meter, "ListObjectsV2", "a") as request:
        now_s += 1
        meter.exclude(request, wait)
        now_s += 1
    latency = meter.recording.totals()["ListObjectsV2"].latency
    assert latency.percentile_ms(1) == pytest.approx(2000, rel=0.02)
    assert meter.recording.stalls["a"].duration_s == 1


@pytest.mark.parametrize("status", [429, 503])
def test_a_read_back_that_stays_throttled_neither_fails_nor_passes(store, engine_for, status):
    engine = engine_for(objects=2)
    engine.preload()
    store.intercept = lambda request: request.key.endswith("/0") and request.respond(status)

    engine.read_back()

    recording = engine.work.meter.recording
    recording.record(0, "GetObject", 1, 1, "")
    judgment = judge(Outcome("store", "small", "steady", "today", 1, 0, 1, "here", recording))
    assert (error_count(engine), judgment.exit_code) == (0, 2)
    assert "still throttled" in judgment.problems[0]


def test_a_preload_that_stays_throttled_ends_with_advice(store, engine_for):
    store.intercept = lambda request: request.respond(429)
    with pytest.raises(LoadTestError, match="lower --rate"):
        engine_for(objects=1).preload()


def test_throttling_counts_only_for_measured_requests(store, engine_for):
    engine = engine_for(objects=1, mix="get")
    engine.preload()
    store.intercept = lambda request: request.respond(429)
    engine.work.meter.begin(Period(60))

    with closing(MixUser(engine.work)) as user:
        with pytest.raises(RequestFailed):
            user.check(0)
        assert error_count(engine) == 0
        with pytest.raises(RequestFailed):
            user.operate()

    assert (error_count(engine), store.count("GET")) == (1, 2)


def test_a_request_whose_turn_was_awaited_ahead_uses_only_that_turn(monkeypatch):
    pauses_s = []
    monkeypatch.setattr(
        "rucket_platform.clients.pacing.time", SimpleNamespace(sleep=pauses_s.append)
    )
    pacer = Pacer(4, lambda: 0)

    pacer.wait_ahead()
    pacer.wait()
    pacer.wait()

    assert pauses_s == [0, 0.25]
