"""What each operation of S3 answers to the owner of a bucket that nobody has configured."""

import os

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from docs.generators.s3_support import NEVER_CONFIGURED, NOT_OFFERED
from tests.support.clients import s3_client
from tests.support.service_model import MODEL, parameters_of

REFUSALS = {
    "ListDirectoryBuckets": "AuthorizationHeaderMalformed",  # signed for another service
    "WriteGetObjectResponse": "AuthorizationHeaderMalformed",
}


@pytest.fixture(scope="module")
def own_s3(target):
    """The owner's client, which sends nothing anywhere else: some operations have hosts of their
    own.
    """
    config = Config(
        inject_host_prefix=False,
        s3={"addressing_style": "path"},
        retries={"total_max_attempts": 1},
    )
    client = s3_client(target, target.owner, config)

    def check(request, **_):
        assert request.url.startswith(f"{target.endpoint}/")

    client.meta.events.register("before-send.s3", check)
    return client


@pytest.mark.skipif("RUCKET_TEST_ENDPOINT" in os.environ, reason="others lack other operations")
@pytest.mark.parametrize("name", MODEL.operation_names)
def test_what_an_operation_answers(own_s3, bucket, name):
    """What isn't offered is refused; what no bucket has is answered as by a bucket without it."""
    own_s3.put_object(Bucket=bucket, Key="key", Body=b"bytes")
    methods = {operation: method for method, operation in own_s3.meta.method_to_api_mapping.items()}
    parameters = parameters_of(MODEL.operation_model(name))
    for parameter, value in parameters.items():
        if isinstance(value, str):
            parameters[parameter] = value.replace("bucket", bucket)
    try:
        getattr(own_s3, methods[name])(**parameters)
        answer = ""
    except ClientError as error:
        answer = error.response["Error"]["Code"]

    if name in NOT_OFFERED:
        assert answer == REFUSALS.get(name, "NotImplemented")
    elif name in NEVER_CONFIGURED:
        assert answer == NEVER_CONFIGURED[name]
    else:
        assert answer not in {"NotImplemented", "MethodNotAllowed", "InternalError"}


def test_what_a_bucket_without_reports_lists(s3, bucket):
    """Nothing, and no more to come."""
    answers = [
        s3.list_bucket_analytics_configurations(Bucket=bucket),
        s3.list_bucket_intelligent_tiering_configurations(Bucket=bucket),
        s3.list_bucket_inventory_configurations(Bucket=bucket),
        s3.list_bucket_metrics_configurations(Bucket=bucket),
    ]

    assert [answer["IsTruncated"] for answer in answers] == [False] * 4
    assert not any("List" in name for answer in answers for name in answer)


def test_what_is_refused_of_what_every_bucket_has(s3, bucket):
    """A bucket whose requesters pay, or that tells a queue, isn't to be had by a 200."""
    with pytest.raises(ClientError, match="NotImplemented"):
        s3.put_bucket_request_payment(
            Bucket=bucket, RequestPaymentConfiguration={"Payer": "Requester"}
        )
    queue = {"QueueArn": "arn:aws:sqs:us-east-1:123456789012:q", "Events": ["s3:ObjectCreated:*"]}
    with pytest.raises(ClientError, match="Unable to validate the following destination"):
        s3.put_bucket_notification_configuration(
            Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [queue]}
        )

    assert s3.get_bucket_request_payment(Bucket=bucket)["Payer"] == "BucketOwner"
