"""Access logs of buckets, delivered by a server of their own that doesn't take its time."""

import re
import time
from collections import Counter
from urllib.parse import unquote

import httpx
import pytest
from botocore.exceptions import ClientError

from tests.functional.access_logs import allow, enable, keys, lines
from tests.support.clients import s3_client
from tests.support.polling import wait_until
from tests.support.server import ALICE, BOB, RucketProcess
from tests.support.target import Target

STORAGE = {"access_logs": {"interval_s": 0.3}}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("server"), {"storage": STORAGE}) as server:
        yield server


@pytest.fixture(scope="module")
def s3(server):
    return s3_client(Target(server.endpoint, "us-east-1", ALICE, BOB), ALICE)


@pytest.fixture(scope="module")
def stranger_s3(server):
    return s3_client(Target(server.endpoint, "us-east-1", ALICE, BOB), BOB)


def wait_for_lines(s3, bucket, *operations, prefix=""):
    """All lines, once there is one about each of these."""

    def complete_lines():
        found = lines(s3, bucket, prefix)
        missing = Counter(operations) - Counter(line["operation"] for line in found)
        return None if missing else found

    return wait_until(complete_lines, lambda: f"{operations} are in {lines(s3, bucket, prefix)}")


def test_requests_to_a_bucket_are_told_to_another(s3, stranger_s3):
    """In the form that S3 documents: who did what, how it ended, how much it was."""
    s3.create_bucket(Bucket="shop")
    s3.create_bucket(Bucket="shop-logs")
    allow(s3, "shop-logs", source="shop", prefix="a/")
    enable(s3, "shop", "shop-logs", "a/")
    assert s3.get_bucket_logging(Bucket="shop")["LoggingEnabled"]["TargetBucket"] == "shop-logs"

    s3.put_object(Bucket="shop", Key="a b/ü", Body=b"x" * 1000)
    s3.get_object(Bucket="shop", Key="a b/ü", Range="bytes=0-99")["Body"].read()
    with pytest.raises(ClientError):
        stranger_s3.get_object(Bucket="shop", Key="a b/ü")
    s3.copy_object(Bucket="shop", Key="copy", CopySource={"Bucket": "shop", "Key": "a b/ü"})
    s3.delete_objects(Bucket="shop", Delete={"Objects": [{"Key": "a b/ü"}, {"Key": "copy"}]})

    deletions = ["REST.POST.MULTI_OBJECT_DELETE", *["BATCH.DELETE.OBJECT"] * 2]
    reads = ["REST.GET.OBJECT"] * 2
    found = wait_for_lines(
        s3, "shop-logs", "REST.PUT.OBJECT", *reads, "REST.COPY.OBJECT", *deletions, prefix="a/"
    )

    by_operation = {}
    for line in found:
        assert line["bucket"] == "shop"
        assert re.fullmatch(r"\[\d\d/[A-Z][a-z]{2}/20\d\d:\d\d:\d\d:\d\d \+0000\]", line["time"])
        by_operation.setdefault(line["operation"], []).append(line)
    (put,) = by_operation["REST.PUT.OBJECT"]
    owner_id = s3.list_buckets()["Owner"]["ID"]
    assert put["owner"] == put["requester"] == owner_id
    assert unquote(unquote(put["key"])) == "a b/ü"
    assert put["request"] == '"PUT /shop/a%20b/%C3%BC HTTP/1.1"'
    assert [put[name] for name in ("status", "error_code", "size")] == ["200", "-", "1000"]
    assert [put[name] for name in ("signature", "authentication")] == ["SigV4", "AuthHeader"]
    assert (put["remote"], put["region"]) == ("127.0.0.1", "us-east-1")
    read, refused = sorted(by_operation["REST.GET.OBJECT"], key=lambda line: line["status"])
    assert [read[name] for name in ("status", "sent", "size")] == ["206", "100", "1000"]
    assert [refused[name] for name in ("status", "error_code")] == ["403", "AccessDenied"]
    assert refused["requester"] not in (owner_id, "-")
    assert len(by_operation["REST.COPY.OBJECT"]) == len(by_operation["REST.COPY.OBJECT_GET"]) == 1
    assert len(by_operation["REST.POST.MULTI_OBJECT_DELETE"]) == 1
    assert {line["key"] for line in by_operation["BATCH.DELETE.OBJECT"]} == {"a%20b/%C3%BC", "copy"}
    names = keys(s3, "shop-logs", "a/")
    assert all(
        re.fullmatch(r"a/\d{4}-\d\d-\d\d-\d\d-\d\d-\d\d-[0-9A-F]{16}", name) for name in names
    )


def test_a_bucket_may_keep_its_own_log(s3):
    """What delivers it is in no log, so it comes to an end; names may have account and day."""
    s3.create_bucket(Bucket="diary")
    allow(s3, "diary")
    partitioned = {"PartitionedPrefix": {"PartitionDateSource": "EventTime"}}
    enable(s3, "diary", "diary", "log/", TargetObjectKeyFormat=partitioned)
    s3.head_bucket(Bucket="diary")
    found = s3.get_bucket_logging(Bucket="diary")["LoggingEnabled"]["TargetObjectKeyFormat"]
    assert found == partitioned

    name = re.compile(
        r"log/\d{12}/us-east-1/diary/\d{4}/\d\d/\d\d/\d{4}-\d\d-\d\d-00-00-00-[0-9A-F]{16}"
    )
    delivered = wait_for_lines(s3, "diary", "REST.HEAD.BUCKET")

    assert all(name.fullmatch(key) for key in keys(s3, "diary"))
    assert not [line for line in delivered if line["operation"] == "REST.PUT.OBJECT"]


def test_visitors_of_a_website_are_in_the_log(s3, server):
    """By S3's name for what they do."""
    s3.create_bucket(Bucket="pages")
    s3.create_bucket(Bucket="pages-logs")
    allow(s3, "pages-logs")
    s3.put_object(Bucket="pages", Key="a", Body=b"page", ACL="public-read")
    s3.put_bucket_website(
        Bucket="pages", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}}
    )
    enable(s3, "pages", "pages-logs")

    httpx.get(f"{server.endpoint}/a", headers={"host": "pages.s3-website.localhost"})

    found = wait_for_lines(s3, "pages-logs", "WEBSITE.GET.OBJECT")
    (visit,) = [line for line in found if line["operation"] == "WEBSITE.GET.OBJECT"]
    assert [visit[name] for name in ("requester", "key", "status")] == ["-", "a", "200"]


def test_secrets_stay_out_of_the_log(s3):
    """A link is as good as a signature, in whatever field it stands."""
    s3.create_bucket(Bucket="safe")
    s3.create_bucket(Bucket="safe-logs")
    allow(s3, "safe-logs")
    s3.put_object(Bucket="safe", Key="key", Body=b"x")
    enable(s3, "safe", "safe-logs")
    url = s3.generate_presigned_url("get_object", {"Bucket": "safe", "Key": "key"})
    signature = re.search(r"X-Amz-Signature=(\w+)", url)[1]

    answer = httpx.get(url, headers={"referer": url, "user-agent": 'a "b" c'})

    assert answer.status_code == 200
    found = wait_for_lines(s3, "safe-logs", "REST.GET.OBJECT")
    (read,) = [line for line in found if line["operation"] == "REST.GET.OBJECT"]
    assert (read["signature"], read["authentication"]) == ("SigV4", "QueryString")
    assert read["agent"] == '"a %22b%22 c"'
    assert "X-Amz-Signature=***" in read["request"]
    assert "X-Amz-Signature=***" in read["referer"]
    assert signature not in str(found)


def test_a_log_goes_to_a_bucket_of_the_same_owner(s3, stranger_s3):
    """Whatever that of others allows."""
    s3.create_bucket(Bucket="source")
    stranger_s3.create_bucket(Bucket="elsewhere")
    allow(stranger_s3, "elsewhere")
    for target in ("elsewhere", "nowhere"):
        with pytest.raises(ClientError, match="InvalidTargetBucketForLogging"):
            enable(s3, "source", target)


def test_a_log_comes_once_its_target_lets_it_in(s3):
    """By a policy or by an ACL. Tools that make everything at once switch it on before."""
    s3.create_bucket(Bucket="early")
    s3.create_bucket(Bucket="target")
    allow(s3, "target", source="another")
    enable(s3, "early", "target")
    assert s3.get_bucket_logging(Bucket="early")["LoggingEnabled"]["TargetBucket"] == "target"
    assert not keys(s3, "target")

    s3.delete_bucket_policy(Bucket="target")
    s3.put_bucket_acl(Bucket="target", ACL="log-delivery-write")
    s3.get_bucket_location(Bucket="early")
    assert wait_for_lines(s3, "target", "REST.GET.LOCATION")

    s3.put_bucket_logging(Bucket="early", BucketLoggingStatus={})
    assert "LoggingEnabled" not in s3.get_bucket_logging(Bucket="early")


def test_logs_may_be_for_others_as_well(s3, stranger_s3):
    """As long as their bucket has ACLs."""
    s3.create_bucket(Bucket="told")
    s3.create_bucket(Bucket="tales")
    s3.put_bucket_acl(Bucket="tales", ACL="log-delivery-write")
    stranger_id = stranger_s3.list_buckets()["Owner"]["ID"]
    grantee = {"Type": "CanonicalUser", "ID": stranger_id}

    enable(s3, "told", "tales", TargetGrants=[{"Grantee": grantee, "Permission": "READ"}])

    (found,) = s3.get_bucket_logging(Bucket="told")["LoggingEnabled"]["TargetGrants"]
    assert found == {"Grantee": grantee, "Permission": "READ"}
    assert wait_for_lines(s3, "tales", "REST.GET.LOGGING_STATUS")
    assert stranger_s3.get_object(Bucket="tales", Key=keys(s3, "tales")[0])["Body"].read()
    s3.create_bucket(Bucket="strict", ObjectOwnership="BucketOwnerEnforced")
    allow(s3, "strict")
    with pytest.raises(ClientError, match="has ACLs disabled"):
        enable(s3, "told", "strict", TargetGrants=[{"Grantee": grantee, "Permission": "READ"}])


def test_what_was_logged_outlives_the_server(tmp_path):
    """Killed before anything was delivered, it delivers at its next start."""
    slow = {"storage": {"access_logs": {"interval_s": 3600}}}
    with RucketProcess(tmp_path, slow) as server:
        s3 = s3_client(Target(server.endpoint, "us-east-1", ALICE, BOB), ALICE)
        s3.create_bucket(Bucket="source")
        s3.create_bucket(Bucket="target")
        allow(s3, "target")
        enable(s3, "source", "target")
        s3.put_object(Bucket="source", Key="key", Body=b"x")
        spool = tmp_path / "data" / "state" / "access-logs"
        for _ in range(300):
            if any(b"REST.PUT.OBJECT" in file.read_bytes() for file in spool.glob("*")):
                break
            time.sleep(0.1)
        assert not keys(s3, "target")
        server.kill()
        server.start()

        s3 = s3_client(Target(server.endpoint, "us-east-1", ALICE, BOB), ALICE)
        assert wait_for_lines(s3, "target", "REST.PUT.OBJECT")
