"""A client finds its multipart upload through any region, as a Docker registry must."""

import pytest

from tests.simulation.product.stories.coordinated import run_coordinated, texts


@pytest.mark.parametrize("encoding", ["", "encoding-type=url&"])
def test_every_region_lists_the_uploads_of_all_regions_page_by_page(encoding):
    async def story(regions):
        await regions.do("eu", "PUT /bucket")
        await regions.converge()
        created = []
        for region, key in (("us", "a%26"), ("eu", "a%27"), ("ap", "b"), ("eu", "b"), ("us", "c")):
            created += texts(await regions.do(region, f"POST /bucket/{key}?uploads="), "UploadId")
        for region in ("eu", "us"):
            await regions.do(region, "POST /bucket/dir/key?uploads=")

        listed, markers = [], ""
        for expected in (["true"], ["true"], ["false"]):
            query = f"delimiter=%2F&{encoding}max-uploads=2&{markers}uploads="
            page = await regions.do("ap", f"GET /bucket?{query}")
            listed += texts(page, "UploadId") + texts(page, "CommonPrefixes")
            assert texts(page, "IsTruncated") == expected
            key = texts(page, "NextKeyMarker")[0].replace("'", "%27")
            markers = f"key-marker={key}&upload-id-marker={texts(page, 'NextUploadIdMarker')[0]}&"

        assert listed == [*created, "<Prefix>dir/</Prefix>"]

    run_coordinated(story)
