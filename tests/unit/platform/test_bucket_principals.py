"""A stack stores a bucket policy after the users that the policy names."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients import bucket_settings
from rucket_platform.provider.plan.items import Item


def test_buckets_are_applied_after_the_principals_that_a_policy_can_name():
    order = list(Item)

    assert order.index(Item.BUCKET) > max(map(order.index, (Item.USER, Item.ACCOUNT, Item.ROLE)))


@pytest.mark.parametrize(
    ("message", "refusal_count", "request_count"),
    [
        ("Create the user before you store the policy.", 2, 3),
        ("Create the user before you store the policy.", 100, 61),
        ("Policy has invalid resource", 100, 1),
    ],
)
def test_a_policy_waits_a_minute_for_a_user_from_another_region(
    monkeypatch, message, refusal_count, request_count
):
    monkeypatch.setattr(bucket_settings, "time", SimpleNamespace(sleep=lambda _: None))
    requests = []

    def put_bucket_policy(**request):
        requests.append(request)
        if len(requests) <= refusal_count:
            raise ClientError({"Error": {"Code": "MalformedPolicy", "Message": message}}, "Put")

    client = SimpleNamespace(put_bucket_policy=put_bucket_policy)
    with pytest.raises(ClientError) if refusal_count >= request_count else nullcontext():
        bucket_settings._put_policy(client, "shared", {})

    assert len(requests) == request_count
