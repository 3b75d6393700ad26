"""The websites of buckets, and hosts that are names of buckets."""

import json
from http.client import HTTPConnection

import pytest
from botocore.exceptions import ClientError

from tests.support.clients import boto_client, remove_bucket
from tests.support.raw_http import RawAnswer, RawClient
from tests.support.server import ALICE, RucketProcess

SITE = "site"
SITE_HOST = "site.s3-website.localhost"
CUSTOM_SITE = "www.example.org"
CUSTOM_BUCKET = "media.example.org"
HOSTS = {"custom_domains": [CUSTOM_BUCKET], "custom_website_domains": [CUSTOM_SITE]}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """A server that knows some hosts."""
    with RucketProcess(tmp_path_factory.mktemp("websites"), {"server": HOSTS}) as server:
        yield server


@pytest.fixture(scope="module")
def s3(server):
    """The owner's client."""
    return boto_client(server, "s3", ALICE)


def open_bucket(s3, name):
    """Makes a bucket whose objects below private/ are the only ones that not everybody may read."""
    s3.create_bucket(Bucket=name)
    allowed = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    denied = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject"}
    statements = [
        {**allowed, "Resource": f"arn:aws:s3:::{name}/*"},
        {**denied, "Resource": f"arn:aws:s3:::{name}/private/*"},
    ]
    policy = {"Version": "2012-10-17", "Statement": statements}
    s3.put_bucket_policy(Bucket=name, Policy=json.dumps(policy))


@pytest.fixture
def site(s3):
    """The bucket of a website that has an index and nothing else."""
    open_bucket(s3, SITE)
    configure(s3)
    s3.put_object(Bucket=SITE, Key="index.html", Body=b"home", ContentType="text/html")
    yield SITE
    remove_bucket(s3, SITE)


def configure(s3, **more):
    """Gives the bucket its website."""
    website = {"IndexDocument": {"Suffix": "index.html"}, **more}
    s3.put_bucket_website(Bucket=SITE, WebsiteConfiguration=website)


@pytest.fixture
def visit(server):
    """What somebody sees."""
    connection = HTTPConnection(*server.address, timeout=20)

    def send(path, host=SITE_HOST, method="GET", **headers):
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, headers={"host": host, **named})
        answer = connection.getresponse()
        got = {name.lower(): value for name, value in answer.getheaders()}
        return RawAnswer(answer.status, got, answer.read())

    yield send
    connection.close()


def error(call, **arguments):
    """The code of the error that a call ends with."""
    with pytest.raises(ClientError) as raised:
        call(**arguments)
    return raised.value.response["Error"]["Code"]


def test_a_website_is_configured(s3, site):
    """What was put is what is got, until it is deleted."""
    website = {
        "IndexDocument": {"Suffix": "index.html"},
        "ErrorDocument": {"Key": "error.html"},
        "RoutingRules": [
            {
                "Condition": {"KeyPrefixEquals": "a/", "HttpErrorCodeReturnedEquals": "404"},
                "Redirect": {
                    "HostName": "example.org",
                    "Protocol": "https",
                    "ReplaceKeyPrefixWith": "b/",
                    "HttpRedirectCode": "307",
                },
            }
        ],
    }

    s3.put_bucket_website(Bucket=site, WebsiteConfiguration=website)

    answer = s3.get_bucket_website(Bucket=site)
    del answer["ResponseMetadata"]
    assert answer == website
    s3.delete_bucket_website(Bucket=site)
    assert error(s3.get_bucket_website, Bucket=site) == "NoSuchWebsiteConfiguration"


@pytest.mark.parametrize(
    ("website", "code"),
    [
        ({}, "InvalidArgument"),
        ({"IndexDocument": {"Suffix": ""}}, "InvalidArgument"),
        ({"IndexDocument": {"Suffix": "a/index.html"}}, "InvalidArgument"),
        ({"ErrorDocument": {"Key": "error.html"}}, "InvalidArgument"),
        (
            {"IndexDocument": {"Suffix": "a"}, "RedirectAllRequestsTo": {"HostName": "a"}},
            "InvalidArgument",
        ),
        ({"RedirectAllRequestsTo": {"HostName": "a", "Protocol": "ftp"}}, "InvalidRequest"),
        ({"RedirectAllRequestsTo": {"HostName": "a b"}}, "InvalidRequest"),
    ],
)
def test_websites_that_cannot_be_are_refused(s3, site, website, code):
    """The one before stays."""
    refused = error(s3.put_bucket_website, Bucket=site, WebsiteConfiguration=website)

    assert refused == code
    assert s3.get_bucket_website(Bucket=site)["IndexDocument"] == {"Suffix": "index.html"}


@pytest.mark.parametrize(
    ("rule", "code"),
    [
        ({"Redirect": {}}, "MalformedXML"),
        ({"Condition": {}, "Redirect": {"HostName": "a"}}, "InvalidRequest"),
        ({"Redirect": {"HttpRedirectCode": "300"}}, "InvalidRequest"),
        ({"Redirect": {"HttpRedirectCode": "moved"}}, "MalformedXML"),
        ({"Redirect": {"ReplaceKeyWith": "a", "ReplaceKeyPrefixWith": "b"}}, "InvalidRequest"),
        (
            {
                "Condition": {"HttpErrorCodeReturnedEquals": "302"},
                "Redirect": {"HostName": "a"},
            },
            "InvalidRequest",
        ),
    ],
)
def test_routing_rules_that_cannot_be_are_refused(s3, site, rule, code):
    """So are more than 50."""
    index = {"IndexDocument": {"Suffix": "index.html"}}
    for rules, expected in (([rule], code), ([{"Redirect": {"HostName": "a"}}] * 51, None)):
        website = {**index, "RoutingRules": rules}
        refused = error(s3.put_bucket_website, Bucket=site, WebsiteConfiguration=website)
        assert refused == (expected or "InvalidRequest")


def test_folders_show_their_index(s3, site, visit):
    """At an address with a slash at its end, to which one without leads."""
    s3.put_object(Bucket=site, Key="a b/index.html", Body=b"folder", ContentType="text/html")

    home, folder, without_slash = visit("/?query"), visit("/a%20b/"), visit("/a%20b")

    assert (home.status, home.body, home.headers["content-type"]) == (200, b"home", "text/html")
    assert (folder.status, folder.body) == (200, b"folder")
    assert (without_slash.status, without_slash.headers["location"]) == (302, "/a%20b/")
    assert visit("/", method="HEAD").headers["content-length"] == "4"


def test_an_object_comes_before_the_folder_of_its_name(s3, site, visit):
    """Nobody is sent on from it."""
    s3.put_object(Bucket=site, Key="a", Body=b"object")
    s3.put_object(Bucket=site, Key="a/index.html", Body=b"folder")

    assert visit("/a").body == b"object"


@pytest.mark.usefixtures("site")
def test_conditions_and_ranges_count(visit):
    """As browsers and players send them."""
    etag = visit("/index.html").headers["etag"]

    part = visit("/index.html", range="bytes=1-2")

    assert visit("/index.html", if_none_match=etag).status == 304
    assert visit("/index.html", if_match='"other"').status == 412
    assert (part.status, part.body) == (206, b"om")
    assert visit("/index.html", range="bytes=9-").status == 416


@pytest.mark.usefixtures("site")
def test_errors_are_pages(visit):
    """That show what was asked for as text, and say the same in headers."""
    denied, refused = visit("/private/a"), visit("/", method="POST")
    page = visit("/<b>", host="missing.s3-website.localhost")

    assert (denied.status, denied.headers["x-amz-error-code"]) == (403, "AccessDenied")
    assert denied.headers["x-amz-error-message"] == "Access Denied"
    assert denied.headers["content-type"] == "text/html; charset=utf-8"
    assert b"<li>Code: AccessDenied</li>" in denied.body
    assert (refused.status, refused.headers["x-amz-error-code"]) == (405, "MethodNotAllowed")
    assert (page.status, page.headers["x-amz-error-code"]) == (404, "NoSuchBucket")
    assert visit("/%", host=SITE_HOST).headers["x-amz-error-code"] == "InvalidURI"


def allow_listing(s3):
    """So that visitors are told what isn't there."""
    s3.put_bucket_acl(Bucket=SITE, ACL="public-read")


@pytest.mark.usefixtures("site")
def test_what_is_missing_is_named_without_harm(s3, visit):
    """Whatever a key has in it, it is text in the page, and ends no header."""
    allow_listing(s3)

    page = visit("/%3Cscript%3E%0D%0Ax:%20y")

    assert (page.status, page.headers["x-amz-error-code"]) == (404, "NoSuchKey")
    assert b"<li>Key: &lt;script&gt;" in page.body
    assert b"<script" not in page.body
    assert "x" not in page.headers


def test_the_error_document_comes_with_the_status_of_the_error(s3, site, visit):
    """Whole, whatever part of the page was asked for; where it can't be read, S3's page says so."""
    configure(s3, ErrorDocument={"Key": "error.html"})
    without = visit("/missing")
    s3.put_object(Bucket=site, Key="error.html", Body=b"sorry", ContentType="text/html")

    page = visit("/missing", range="bytes=0-1", if_match='"other"')

    assert b"An Error Occurred While Attempting to Retrieve a Custom Error Document" in without.body
    assert (page.status, page.body) == (403, b"sorry")
    assert page.headers["x-amz-error-code"] == "AccessDenied"
    allow_listing(s3)
    assert (visit("/missing").status, visit("/missing").body) == (404, b"sorry")


def test_routing_rules_send_visitors_on(s3, site, visit):
    """Some before anybody looks for the object, some only after an error."""
    s3.put_object(Bucket=site, Key="old/a", Body=b"hidden")
    s3.put_object(Bucket=site, Key="kept", Body=b"kept")
    configure(
        s3,
        RoutingRules=[
            {
                "Condition": {"KeyPrefixEquals": "old/"},
                "Redirect": {"ReplaceKeyPrefixWith": "new/", "HttpRedirectCode": "302"},
            },
            {
                "Condition": {"HttpErrorCodeReturnedEquals": "403"},
                "Redirect": {"HostName": "example.org", "Protocol": "https"},
            },
        ],
    )

    before, after = visit("/old/a"), visit("/missing/b")

    assert (before.status, before.headers["location"]) == (302, f"http://{SITE_HOST}/new/a")
    assert (after.status, after.headers["location"]) == (301, "https://example.org/missing/b")
    assert visit("/kept").body == b"kept"


def test_a_website_can_be_elsewhere(s3, site, visit):
    """With all of its addresses."""
    s3.put_bucket_website(
        Bucket=site,
        WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "example.org"}},
    )

    answer = visit("/a%20b/?c=d")

    assert (answer.status, answer.headers["location"]) == (301, "http://example.org/a%20b/?c=d")


def test_an_object_can_be_elsewhere(s3, site, visit):
    """For its website; S3 still has the object, and says where browsers are sent."""
    place = {"Bucket": site, "Key": "old"}
    s3.put_object(**place, Body=b"old", WebsiteRedirectLocation="/new?a=b")

    answer = visit("/old", range="bytes=9-")

    assert (answer.status, answer.headers["location"]) == (301, "/new?a=b")
    assert s3.head_object(**place)["WebsiteRedirectLocation"] == "/new?a=b"
    assert s3.get_object(**place)["Body"].read() == b"old"


def test_each_way_to_make_an_object_takes_a_redirect(s3, site, visit):
    """A copy has none but its own; parts have that of their upload; a form has a field for it."""
    wanted = {"WebsiteRedirectLocation": "https://example.org/"}
    source = {"Bucket": site, "Key": "index.html"}
    s3.copy_object(Bucket=site, Key="copy", CopySource=source, **wanted)
    s3.copy_object(Bucket=site, Key="copy of it", CopySource={"Bucket": site, "Key": "copy"})
    s3.copy_object(**source, CopySource=source, **wanted)
    upload = {"Bucket": site, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **wanted)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})

    for path in ("/copy", "/", "/parts"):
        assert visit(path).headers["location"] == "https://example.org/"
    assert visit("/copy%20of%20it").body == b"home"


def test_a_form_takes_a_redirect(s3, site, server, visit):
    """As a field, with the name of the header."""
    field = "x-amz-website-redirect-location"
    form = s3.generate_presigned_post(
        site, "form", Fields={field: "/a"}, Conditions=[{field: "/a"}]
    )
    body = b"".join(
        f'--b\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'.encode()
        for name, value in {**form["fields"], "file": "content"}.items()
    )
    with RawClient(server.endpoint, server.region, ALICE) as raw:
        headers = {"content-type": "multipart/form-data; boundary=b"}
        raw.send("POST", f"/{site}", headers, body + b"--b--\r\n", is_signed=False)
        assert raw.receive().status == 204

    assert visit("/form").headers["location"] == "/a"


def test_a_redirect_to_no_address_is_refused(s3, site):
    """Nothing is stored."""
    place = {"Bucket": site, "Key": "key"}

    refused = error(s3.put_object, **place, WebsiteRedirectLocation="new.html")

    assert refused == "InvalidRedirectLocation"
    assert error(s3.head_object, **place) == "404"


def test_a_host_can_be_the_name_of_a_website(s3, visit):
    """Where a setting names it; by any other host, a bucket is in the path."""
    for name in (CUSTOM_SITE, "example.net"):
        open_bucket(s3, name)
        website = {"IndexDocument": {"Suffix": "index.html"}}
        s3.put_bucket_website(Bucket=name, WebsiteConfiguration=website)
        s3.put_object(Bucket=name, Key="index.html", Body=name.encode())

    assert visit("/", host=CUSTOM_SITE).body == CUSTOM_SITE.encode()
    assert visit(f"/{CUSTOM_SITE}/index.html", host="example.net").body == CUSTOM_SITE.encode()


def test_a_host_can_be_the_name_of_a_bucket(s3, server):
    """For S3's requests, signed for that host."""
    s3.create_bucket(Bucket=CUSTOM_BUCKET)
    headers = {"host": CUSTOM_BUCKET}
    with RawClient(server.endpoint, server.region, ALICE) as raw:
        raw.send("PUT", "/a/b", headers, b"content")
        assert raw.receive().status == 200
        raw.send("GET", "/a/b", headers, is_signed=False)
        assert raw.receive().code == "AccessDenied"

    assert s3.get_object(Bucket=CUSTOM_BUCKET, Key="a/b")["Body"].read() == b"content"
