"""Limits the Python calls that each entry of a large request or response may cost."""

import sys

from tests.unit.wire.app_setting import Setting

VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


async def _count_calls(client, *request):
    """Sends a request twice, and counts the second time, when all caches are filled."""
    await client.request(*request)
    events = []
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        response = await client.request(*request)
    finally:
        sys.setprofile(None)
    assert response.status == 200
    return events.count("call")


async def _versioned_bucket(keys):
    client = Setting().root
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket?versioning", VERSIONING)
    for key in keys:
        await client.request("PUT", f"/bucket/{key}", b"data")
    return client


async def test_a_listed_version_costs_few_calls():
    client = await _versioned_bucket([f"folder/{number // 2}" for number in range(120)])

    short, long = [
        await _count_calls(client, "GET", f"/bucket?versions&encoding-type=url&max-keys={count}")
        for count in (10, 110)
    ]

    assert (long - short) / 100 <= 8


async def test_a_stored_tag_costs_few_calls():
    client = await _versioned_bucket(["key"])

    def document(count):
        tags = (f"<Tag><Key>cost-center-{n}</Key><Value>a b</Value></Tag>" for n in range(count))
        return f"<Tagging><TagSet>{''.join(tags)}</TagSet></Tagging>".encode()

    one, ten = [
        await _count_calls(client, "PUT", "/bucket/key?tagging", document(n)) for n in (1, 10)
    ]

    assert (ten - one) / 9 <= 28
