"""A stream fills a distant or slow link, within a window that does not grow with the backlog."""

import pytest

from rucket.jobs.regions import window as region_window
from rucket.model.errors import RegionUnreachableError
from rucket.model.messages.region_messages import PATH
from tests.simulation.product.stories.scenario import run_scenario
from tests.simulation.product.world.limits import small_limits
from tests.simulation.product.world.ways import Ways

SMALL, MEDIUM, LARGE = 1500, 5000, 40_000
_DATA_BYTES_MIN = 1000


class _Link:
    """Delays the requests from eu to us, which share a bandwidth in the order of their arrival."""

    def __init__(self):
        self.round_trip_s, self.bytes_per_s, self.piece_bytes_max = 0.0, 1e9, 1e9
        self.bytes_in_flight = self.peak_bytes = self.free_at_s = self.queue_delay_s = 0
        self.data_paths = []

    async def carry(self, ways, request):
        size_bytes, now_s = len(request.body), ways.regions["eu"].deployment.now_s()
        if size_bytes > _DATA_BYTES_MIN:
            self.data_paths.append(request.raw_path.decode().removeprefix(PATH))
        self.queue_delay_s = max(0, self.free_at_s - now_s)
        self.free_at_s = now_s + self.queue_delay_s + size_bytes / self.bytes_per_s
        self.bytes_in_flight += size_bytes
        self.peak_bytes = max(self.peak_bytes, self.bytes_in_flight)
        try:
            await ways._tasks.sleep(self.free_at_s - now_s + self.round_trip_s)
        finally:
            self.bytes_in_flight -= size_bytes
        if request.method == "PUT" and size_bytes > self.piece_bytes_max:
            raise RegionUnreachableError("the connection broke")


@pytest.fixture
def link(monkeypatch):
    found, send = _Link(), Ways.request

    async def request(ways, source, target, sent):
        if source == "eu":
            await found.carry(ways, sent)
        return await send(ways, source, target, sent)

    monkeypatch.setattr(Ways, "request", request)
    monkeypatch.setattr("tests.simulation.product.world.ways._DELAYS_S", (0.001,))
    monkeypatch.setattr("rucket.model.messages.region_messages.COMPRESSION_RATIO_MAX", 0)
    with small_limits(0), pytest.MonkeyPatch.context() as patch:
        patch.setattr("rucket.jobs.regions.queue.CHANGE_COUNT_MAX", 4000)
        patch.setattr("rucket.jobs.regions.replication._READ_SIZE_BYTES_MAX", 10**6)
        yield found


async def _begin(regions):
    await regions.do("eu", "PUT /bucket")
    await regions.agree()


async def _put(regions, size_bytes, count, prefix="key"):
    for number in range(count):
        await regions.request("eu", f"PUT /bucket/{prefix}{number}", "x" * size_bytes)


async def _arrived(regions):
    return (await regions.request("us", "GET /bucket")).body.count(b"<Key>")


async def _seconds_until(regions, count):
    clock = regions.regions["eu"].clock
    begun_s = clock.monotonic_s()
    while await _arrived(regions) < count:
        assert clock.monotonic_s() - begun_s < 300
        await regions.sleep(0.5)
    return clock.monotonic_s() - begun_s


@pytest.mark.parametrize(("size_bytes", "count"), [(SMALL, 40), (MEDIUM, 24), (LARGE, 3)])
def test_a_backlog_crosses_a_distant_link_in_a_few_round_trips(link, size_bytes, count):
    async def story(regions):
        await _begin(regions)
        link.round_trip_s = 1.0
        await _put(regions, size_bytes, count)
        assert await _seconds_until(regions, count) < 11

    run_scenario(story)


def test_a_medium_object_needs_one_request_with_data(link):
    async def story(regions):
        await _begin(regions)
        link.data_paths.clear()
        await _put(regions, MEDIUM, 1)
        await regions.agree()
        assert link.data_paths == ["/changes"]

    run_scenario(story)


def test_a_slow_link_stays_full_with_a_short_queue(link):
    async def story(regions):
        link.round_trip_s, link.bytes_per_s = 0.1, 2000
        await _begin(regions)
        await _put(regions, LARGE, 4)
        await regions.sleep(40)
        assert link.queue_delay_s < 5
        assert 40 + await _seconds_until(regions, 4) < 4 * LARGE / link.bytes_per_s / 0.8

    run_scenario(story)


def test_the_bytes_in_flight_do_not_grow_with_the_backlog(link):
    async def story(regions):
        await _begin(regions)
        link.round_trip_s = 0.5
        await _put(regions, LARGE, 20)
        await _seconds_until(regions, 20)
        assert 0.5 < link.peak_bytes / region_window.SIZE_BYTES_MAX < 1.3

    run_scenario(story)


@pytest.mark.usefixtures("link")
def test_a_deletion_waits_for_a_large_copy_but_a_small_object_does_not():
    async def story(regions):
        await _begin(regions)
        await regions.do("eu", "PUT /bucket/original")
        await regions.agree()
        regions.delay_pieces(5.0)
        await _put(regions, LARGE, 1, "copy")
        await regions.do(
            "eu", "DELETE /bucket/original", "DELETE /bucket?cors=", "PUT /bucket/small"
        )
        await regions.sleep(3)
        listing = (await regions.request("us", "GET /bucket")).body
        assert [key in listing for key in (b"copy", b"original", b"small")] == [False, True, True]
        await regions.agree()

    run_scenario(story)


def test_a_stream_whose_pieces_keep_failing_never_reports_following(link):
    async def story(regions):
        await _begin(regions)
        observer, link.piece_bytes_max = regions.regions["eu"].observer, 0
        await _put(regions, LARGE, 1)
        await regions.sleep(2)
        count = observer.counts["stream is following"]
        await _put(regions, SMALL, 5, "small")
        await regions.sleep(20)
        assert observer.states["us"] == "unreachable"
        assert observer.counts["stream is following"] == count
        link.piece_bytes_max = LARGE
        await regions.agree()

    run_scenario(story)
