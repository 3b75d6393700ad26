"""The suite of a project that combines `mock_s3` with moto. `test_fixtures.py` runs it."""

import datetime as dt
import io
import json
import socket
from pathlib import Path
from urllib.parse import unquote_plus

import boto3
import botocore
import freezegun
import pytest
import pytest_socket
import requests
import responses
import time_machine
from moto import mock_aws

from rucket_platform.errors import TargetError
from rucket_platform.fixtures import mock
from rucket_platform.fixtures.mock import mock_s3

ITEM = {"Bucket": "inbox", "Key": "a b/c.csv"}
ALL = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:ObjectAcl:Put"]


class Queue:
    def __init__(self, name):
        self.sqs = boto3.client("sqs")
        self.url = self.sqs.create_queue(QueueName=name)["QueueUrl"]
        self.arn = f"arn:aws:sqs:us-east-1:123456789012:{name}"

    def bodies(self):
        found = self.sqs.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10)
        return [json.loads(each["Body"]) for each in found.get("Messages", [])]

    def events(self):
        return [
            (each["eventName"], unquote_plus(item["key"]), item["size"])
            for body in self.bodies()
            for each in body["Records"]
            for item in [each["s3"]["object"]]
        ]


def configure(s3, **configuration):
    s3.put_bucket_notification_configuration(
        Bucket="inbox", NotificationConfiguration=configuration
    )


def subscribed_queue(s3, events=ALL, **fields):
    queue = Queue("events")
    configure(s3, QueueConfigurations=[{"QueueArn": queue.arn, "Events": events, **fields}])
    assert [(each["Event"], each["Bucket"]) for each in queue.bodies()] == [
        ("s3:TestEvent", "inbox")
    ]
    return queue


@pytest.fixture
def s3():
    with mock_aws(), mock_s3() as store:
        store.client.create_bucket(Bucket="inbox")
        yield store.client


def test_the_first_server_starts_under_a_fake_file_system(fs):
    for package in (boto3, botocore):
        fs.add_real_directory(Path(package.__file__).parent)
    fs.create_file("/fake/report", contents="data")
    with mock_aws():
        queue = Queue("events")
        with mock_s3() as store:
            s3 = boto3.client("s3")
            s3.create_bucket(Bucket="inbox")
            configure(s3, QueueConfigurations=[{"QueueArn": queue.arn, "Events": ALL}])
            assert len(queue.bodies()) == 1
            s3.upload_file("/fake/report", **ITEM)

            assert store.client.get_object(**ITEM)["Body"].read() == b"data"
            assert queue.events() == [("ObjectCreated:Put", ITEM["Key"], 4)]
    assert Path("/fake/report").read_text() == "data"


@pytest.mark.parametrize(
    "patch",
    [
        lambda: freezegun.freeze_time("2020-01-01"),
        lambda: time_machine.travel("2020-01-01", tick=False),
        responses.RequestsMock,
    ],
)
def test_the_server_starts_and_moves_its_clock_under_a_library(patch):
    mock._STORE.close()
    with patch(), mock_s3() as store:
        store.client.create_bucket(Bucket="inbox")
        store.advance_clock(dt.timedelta(days=1))

        assert store.client.list_buckets()["Buckets"][0]["CreationDate"].year > 2020


@pytest.mark.usefixtures("s3")
def test_sockets_stay_disabled_for_the_test(rucket_s3):
    with pytest.raises(pytest_socket.SocketBlockedError):
        socket.socket()
    with pytest.raises(TargetError, match="allow-hosts"):
        _ = rucket_s3.faults


def test_the_account_of_sts_owns_the_buckets(s3):
    s3.put_object(**ITEM, ExpectedBucketOwner=boto3.client("sts").get_caller_identity()["Account"])


def test_each_kind_of_change_has_its_event(s3):
    queue, key = subscribed_queue(s3), ITEM["Key"]
    s3.put_object(**ITEM, Body=b"data")
    s3.copy_object(Bucket="inbox", Key="copy", CopySource=ITEM)
    s3.upload_fileobj(io.BytesIO(bytes(9_000_000)), "inbox", "large")
    s3.put_object_tagging(**ITEM, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object_tagging(**ITEM)
    s3.put_object_acl(**ITEM, ACL="private")
    s3.delete_object(**ITEM)
    s3.delete_object(**ITEM)
    s3.delete_objects(Bucket="inbox", Delete={"Objects": [{"Key": "copy"}], "Quiet": True})

    assert queue.events() == [
        ("ObjectCreated:Put", key, 4),
        ("ObjectCreated:Copy", "copy", 4),
        ("ObjectCreated:CompleteMultipartUpload", "large", 9_000_000),
        ("ObjectTagging:Put", key, 4),
        ("ObjectTagging:Delete", key, 4),
        ("ObjectAcl:Put", key, 4),
        ("ObjectRemoved:Delete", key, 4),
        ("ObjectRemoved:Delete", "copy", 4),
    ]


def test_only_successful_requests_that_match_a_rule_have_events(s3):
    rules = [{"Name": "prefix", "Value": "in/"}, {"Name": "suffix", "Value": ".csv"}]
    queue = subscribed_queue(s3, ["s3:ObjectCreated:Put"], Filter={"Key": {"FilterRules": rules}})
    for key in ("in/a.csv", "in/a.txt", "out/a.csv"):
        s3.put_object(Bucket="inbox", Key=key)
    with pytest.raises(s3.exceptions.ClientError, match="PreconditionFailed"):
        s3.put_object(Bucket="inbox", Key="in/a.csv", IfNoneMatch="*")
    s3.delete_object(Bucket="inbox", Key="in/a.csv")
    configure(s3)
    s3.put_object(Bucket="inbox", Key="in/b.csv")

    assert queue.events() == [("ObjectCreated:Put", "in/a.csv", 0)]


@pytest.mark.parametrize("is_quiet", [False, True])
def test_events_name_their_versions(s3, is_quiet):
    s3.put_bucket_versioning(Bucket="inbox", VersioningConfiguration={"Status": "Enabled"})
    queue = subscribed_queue(s3)
    version = s3.put_object(**ITEM)["VersionId"]
    marker = s3.delete_object(**ITEM)["VersionId"]
    entries = [{"Key": ITEM["Key"], "VersionId": version}, {"Key": "other"}]
    s3.delete_objects(Bucket="inbox", Delete={"Objects": entries, "Quiet": is_quiet})
    other = s3.list_object_versions(Bucket="inbox", Prefix="other")["DeleteMarkers"][0]["VersionId"]

    records = [body["Records"][0] for body in queue.bodies()]
    assert [(each["eventName"], each["s3"]["object"]["versionId"]) for each in records] == [
        ("ObjectCreated:Put", version),
        ("ObjectRemoved:DeleteMarkerCreated", marker),
        ("ObjectRemoved:Delete", version),
        ("ObjectRemoved:DeleteMarkerCreated", other),
    ]


def test_presigned_requests_have_events(s3):
    queue = subscribed_queue(s3)
    form = s3.generate_presigned_post("inbox", "forms/${filename}")
    requests.put(s3.generate_presigned_url("put_object", ITEM), data=b"data", timeout=60)
    requests.post(form["url"], form["fields"], files={"file": ("é.txt", b"12")}, timeout=60)
    requests.delete(s3.generate_presigned_url("delete_object", ITEM), timeout=60)

    assert queue.events() == [
        ("ObjectCreated:Put", ITEM["Key"], 4),
        ("ObjectCreated:Post", "forms/é.txt", 2),
        ("ObjectRemoved:Delete", ITEM["Key"], 4),
    ]


def test_topics_and_event_buses_receive_events(s3):
    sns, events = boto3.client("sns"), boto3.client("events")
    subscriber, target = Queue("subscriber"), Queue("target")
    topic = sns.create_topic(Name="topic")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=subscriber.arn)
    events.put_rule(Name="rule", EventPattern=json.dumps({"source": ["aws.s3"]}))
    events.put_targets(Rule="rule", Targets=[{"Id": "queue", "Arn": target.arn}])
    rule = {"Id": "mine", "TopicArn": topic, "Events": ALL}
    configure(s3, TopicConfigurations=[rule], EventBridgeConfiguration={})
    s3.put_object(**ITEM)

    test_event, event = (json.loads(each["Message"]) for each in subscriber.bodies())
    assert test_event["Event"] == "s3:TestEvent"
    assert event["Records"][0]["s3"]["configurationId"] == "mine"
    assert [(each["detail-type"], each["detail"]["object"]["key"]) for each in target.bodies()] == [
        ("Object Created", ITEM["Key"])
    ]


def test_functions_are_invoked():
    with mock_aws(config={"lambda": {"use_docker": False}}), mock_s3() as store:
        role = boto3.client("iam").create_role(RoleName="role", AssumeRolePolicyDocument="{}")
        options = {"Role": role["Role"]["Arn"], "PackageType": "Image"}
        arn = boto3.client("lambda").create_function(
            FunctionName="handler", Code={"ImageUri": "handler:1"}, **options
        )["FunctionArn"]
        from moto.awslambda.models import LambdaFunction  # noqa: PLC0415

        store.client.create_bucket(Bucket="inbox")
        rule = {"LambdaFunctionArn": arn, "Events": ALL}
        configure(store.client, LambdaFunctionConfigurations=[rule])
        payloads = []
        with pytest.MonkeyPatch.context() as patch:  # A real invocation needs Docker.
            patch.setattr(LambdaFunction, "invoke", lambda _, body, *__: payloads.append(body))
            store.client.put_object(**ITEM)

    assert [json.loads(each)["Records"][0]["eventName"] for each in payloads] == [
        "ObjectCreated:Put"
    ]
