"""No optional call waits for a region whose packets are dropped."""

from tests.simulation.product.stories.coordinated import run_coordinated

OPTIONAL_REQUESTS = (
    ("HEAD /bucket/missing", None, 404),
    ("PUT /bucket/copy", {"x-amz-copy-source": "/bucket/missing"}, 404),
    ("PUT /bucket/missing?acl=", {"x-amz-acl": "private"}, 404),
    ("GET /bucket?uploads=", None, 200),
)


async def timed(regions, request, headers=None):
    scheduler = regions.regions["us"].scheduler
    started_s = scheduler.now_s
    response = await regions.send("us", request, "", headers)
    return response.status, scheduler.now_s - started_s


async def darken(regions, consistency="Regional", reads="Any"):
    await regions.create_bucket("bucket", consistency, reads)
    await regions.converge()
    regions.links.is_silent = regions.streams.is_silent = True
    regions.isolate("eu")


def test_only_the_first_missing_key_waits_for_a_dark_region():
    async def story(regions):
        await darken(regions)

        status, duration_s = await timed(regions, "HEAD /bucket/missing")

        assert (status, duration_s < 5) == (404, True)
        for request, headers, expected in OPTIONAL_REQUESTS:
            status, duration_s = await timed(regions, request, headers)
            assert (status, duration_s < 2) == (expected, True), request

    run_coordinated(story)


def test_no_request_waits_once_the_stream_has_found_the_region_unreachable():
    async def story(regions):
        await darken(regions)
        await regions.tasks.sleep(90)

        for request, headers, expected in OPTIONAL_REQUESTS:
            status, duration_s = await timed(regions, request, headers)
            assert (status, duration_s < 2) == (expected, True), request

    run_coordinated(story)


def test_a_read_that_needs_a_dark_home_region_fails_quickly():
    async def story(regions):
        await darken(regions, reads="HomeRegion")
        await regions.tasks.sleep(90)

        results = [await timed(regions, "HEAD /bucket/key") for _ in range(2)]

        assert [status for status, _ in results] == [503, 503]
        assert results[0][1] < 5
        assert results[1][1] < 2

    run_coordinated(story)


def test_only_the_first_copy_in_a_global_bucket_waits_for_a_dark_region():
    async def story(regions):
        await darken(regions, "Global", "Nearest")
        await regions.do("us", "PUT /bucket/key", "data")
        source = {"x-amz-copy-source": "/bucket/key"}
        await regions.do("us", "PUT /bucket/first", "", source)

        status, duration_s = await timed(regions, "PUT /bucket/second", source)

        assert (status, duration_s < 2.5) == (200, True)

    run_coordinated(story)
