"""Every scheduled request is accounted for, whether or not it finishes."""

import pytest

from loadtests.generator.meter import Meter, Request, RequestFailed
from loadtests.generator.transport import S3Error
from loadtests.plan import Period
from loadtests.recording import Stall
from tests.unit.loadtests.generator.measuring import measure


def test_a_response_that_never_ends_counts_along_with_its_queue(store, context_for):
    def trickle(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 999999\r\n\r\n")
        while not store.closing.wait(0.02):
            request.wfile.write(b" ")

    store.intercept = trickle
    work = context_for(timeout_s=0.3, mix="create")
    total = measure(work, Period(1, rate=50))
    assert total.errors.total() == total.waits.count == 50
    assert total.errors["NotSent"] >= 40
    assert total.waits.percentile_ms(0.5) > 500
    assert work.meter.recording.stalls[store.url].duration_s >= 0.25


def test_latency_at_a_fixed_rate_includes_the_wait_behind_a_slow_request(store, context_for):
    store.intercept = lambda _: len(store.requests) == 1 and store.closing.wait(0.5)
    total = measure(context_for(mix="create"), Period(0.5, rate=40))
    assert total.count == 20
    assert total.waits.percentile_ms(0.5) > 200


def test_failures_do_not_end_a_stall_and_idle_time_is_no_stall():
    now_s = 0
    meter = Meter(["a", "b"], lambda: now_s)
    meter.begin(Period(60))
    now_s = 20
    with pytest.raises(RequestFailed), Request(meter, "GetObject", "a"):
        raise S3Error("SlowDown")
    with Request(meter, "GetObject", "b"):
        now_s = 21
    with Request(meter, "GetObject", "a"):
        now_s = 27
    now_s = 60
    meter.end()
    assert meter.recording.stalls == {"a": Stall(7, 20), "b": Stall(1, 20)}


def test_a_request_that_outlasts_the_run_counts_for_latency_but_not_for_throughput():
    now_s = 0
    meter = Meter(["a"], lambda: now_s)
    meter.begin(Period(10))
    with Request(meter, "GetObject", "a") as request:
        request.first_byte_s, now_s = 2, 17
    found = meter.recording.totals(0, 10)["GetObject"]
    assert (found.count, found.latency.count) == (1, 0)
    assert found.waits.percentile_ms(1) == pytest.approx(17_000, rel=0.02)
    assert meter.recording.first_byte["GetObject"].percentile_ms(1) == pytest.approx(2000, rel=0.02)
