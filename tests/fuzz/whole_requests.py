"""What clients send to operations, through the whole application: documents, headers, forms.

Whatever it is, the answer is whole, can be sent and isn't our mistake; a refused request changes
nothing; what is accepted comes back as it went, and does no harm to later requests.
"""

from __future__ import annotations

import asyncio
import base64
from collections import deque
from typing import TYPE_CHECKING

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.net.http.response_head import render_response_head
from rucket.ports.index import Table
from rucket.wire.sigv2.signature import sign
from tests.fuzz.decoder import Decoder, encoded
from tests.unit.fakes import ALICE, BOB
from tests.unit.in_process_client import Transfer
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.ports.index import Row
    from tests.unit.in_process_client import Answer, Client

    Scenario = Callable[["Bucket", bytes], Awaitable[None]]

_ORIGIN = {"origin": "https://a.example", "access-control-request-method": "PUT"}
_WEBSITE = {"host": "bucket.s3-website.localhost"}
_QUERY = "prefix=a&delimiter=/&max-keys=5&versionId=null"
_DAY_MS = 1000
_TABLES = (Table.BUCKETS, Table.OBJECTS, Table.OBJECT_VERSIONS, Table.UPLOADS, Table.PARTS)
_ROWS_MAX = 100
_LINE_ENDS = ("\r", "\n", "\0")


class _Actions:
    """Hears of lifecycle rules that did something."""

    def acted(self, action: str) -> None:
        """See `LifecycleMetrics.acted`."""
        assert action


class Bucket:
    """A bucket of Alice's that locks its objects, with one in it."""

    def __init__(self) -> None:
        self.setting = Setting()
        self.alice, self.bob, self.nobody = (
            self.setting.alice,
            self.setting.bob,
            self.setting.nobody,
        )

    async def fill(self) -> None:
        """Makes it."""
        headers = {"x-amz-bucket-object-lock-enabled": "true"}
        assert (await self.request(self.alice, "PUT", "/bucket", headers=headers)).status == 200
        assert (await self.request(self.alice, "PUT", "/bucket/a/key", b"bytes")).status == 200

    async def request(
        self,
        client: Client,
        method: str,
        target: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> Answer:
        """Sends a request, and looks at what any answer has to be."""
        before = self._rows()
        answer = await client.request(method, target, body, headers)
        crashes = self.setting.records.crashes
        assert not crashes, f"{method} {target}: {crashes!r}"
        assert answer.is_complete
        pairs = [(name.encode(), value.encode("latin-1")) for name, value in answer.headers.items()]
        render_response_head(answer.status, pairs, b"date: now")
        if answer.status >= 400:
            assert self._rows() == before, f"{method} {target} was refused, and done"
            assert method == "HEAD" or b"Code" in answer.body
        return answer

    def _rows(self) -> dict[Table, list[Row]]:
        index = self.setting.node.index
        return {table: index.scan(table, b"", None, _ROWS_MAX) for table in _TABLES}

    async def use(self) -> None:
        """What others do with it later on."""
        for client in (self.alice, self.bob, self.nobody):
            await self.request(client, "PUT", "/bucket/a/new", b"new", _ORIGIN)
            await self.request(client, "GET", f"/bucket/a/key?{_QUERY}", headers=_ORIGIN)
            await self.request(client, "GET", f"/bucket?{_QUERY[:-15]}", headers=_ORIGIN)
        await self.request(self.nobody, "OPTIONS", "/bucket/a/key", headers=_ORIGIN)
        for path in ("/", "/a/key", "/a/none"):
            await self.request(self.nobody, "GET", path, headers=_WEBSITE)
        gateway = self.setting.node.gateway
        self.setting.node.clock.now_ms += 10 * _DAY_MS
        await LifecyclePass(gateway, _Actions(), _DAY_MS).run()
        assert not self.setting.records.crashes


def _check(scenario: Scenario) -> Callable[[bytes], None]:
    async def run(data: bytes) -> None:
        bucket = Bucket()
        await bucket.fill()
        await scenario(bucket, data)

    return lambda data: asyncio.run(run(data))


def _document(target: str) -> Callable[[bytes], None]:
    """The document of a PUT: what GET answers then is taken again, and is the same."""

    async def scenario(bucket: Bucket, data: bytes) -> None:
        put = await bucket.request(bucket.alice, "PUT", target, data)
        if put.status >= 400:
            return
        first = await bucket.request(bucket.alice, "GET", target)
        if first.status == 200:
            assert (await bucket.request(bucket.alice, "PUT", target, first.body)).status < 300
            assert (await bucket.request(bucket.alice, "GET", target)).body == first.body
        await bucket.use()

    return _check(scenario)


def _headers(data: bytes) -> dict[str, str]:
    """Lines of an input as the HTTP server would hand them over."""
    headers = {}
    for line in data.decode("latin-1").split("\n"):
        name, _, value = line.partition(":")
        name = "".join(
            letter
            for letter in name.lower()
            if (letter.isascii() and letter.isalnum()) or letter == "-"
        )
        if name and name not in ("host", "content-length", "transfer-encoding"):
            headers[name] = "".join(letter for letter in value if letter not in _LINE_ENDS).strip(
                " \t"
            )
    return headers


async def _write_with_headers(bucket: Bucket, data: bytes) -> None:
    """A PUT, an upload in parts and a copy with the same headers; then a GET."""
    headers = _headers(data)
    await bucket.request(bucket.alice, "PUT", "/bucket/new", b"new", headers)
    await bucket.request(bucket.alice, "POST", "/bucket/parts?uploads", b"", headers)
    copying = {**headers, "x-amz-copy-source": "/bucket/a/key"}
    await bucket.request(bucket.alice, "PUT", "/bucket/copy", b"", copying)
    for method in ("GET", "HEAD"):
        for key in ("new", "copy", "a/key"):
            await bucket.request(bucket.alice, method, f"/bucket/{key}")
            await bucket.request(bucket.alice, method, f"/bucket/{key}", b"", headers)
    await bucket.request(bucket.alice, "DELETE", "/bucket/new", b"", headers)
    await bucket.use()


async def _query(bucket: Bucket, data: bytes) -> None:
    """A query, with whatever it may be sent."""
    query = "".join(chr(byte) for byte in data if 0x21 <= byte < 0x7F and byte not in b"#")
    for method, path in (
        ("GET", ""),
        ("GET", "bucket"),
        ("GET", "bucket/a/key"),
        ("PUT", "bucket/a/key"),
        ("DELETE", "bucket/a/key"),
        ("POST", "bucket/a/key"),
    ):
        await bucket.request(bucket.alice, method, f"/{path}?{query}")


_FORM = {"content-type": 'multipart/form-data; boundary="B"'}


async def _form(bucket: Bucket, data: bytes) -> None:
    """A form that anybody may send; in however many pieces it comes, it says the same."""
    await bucket.request(
        bucket.alice, "PUT", "/bucket?acl", headers={"x-amz-acl": "public-read-write"}
    )
    whole = await bucket.request(bucket.nobody, "POST", "/bucket", data, _FORM)
    third = len(data) // 3
    pieces = [piece for piece in (data[:1], data[1:third], data[third:]) if piece]
    transfer = Transfer(deque(pieces))
    await bucket.nobody.exchange("POST", "/bucket", transfer, data, _FORM)
    assert transfer.answer().status == whole.status
    await bucket.use()
    listed = await bucket.request(bucket.alice, "GET", "/bucket")
    for key in listed.texts("Contents/Key"):
        if key.isascii() and key.replace(".", "").isalnum():
            await bucket.request(bucket.alice, "GET", f"/bucket/{key}")


def _field(name: str, value: bytes) -> bytes:
    return b'--B\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n' % (
        name.encode(),
        value,
    )


_FILE = (
    b'--B\r\nContent-Disposition: form-data; name="file"; filename="a.txt"\r\n'
    b"Content-Type: text/plain\r\n\r\nbytes\r\n--B--\r\n"
)


async def _form_policy(bucket: Bucket, data: bytes) -> None:
    """A policy that Alice has signed, whatever it says."""
    policy = base64.b64encode(data).decode()
    assert ALICE.secret_access_key
    fields = {
        "key": "key",
        "acl": "private",
        "AWSAccessKeyId": ALICE.access_key_id,
        "signature": sign(ALICE.secret_access_key, policy),
        "policy": policy,
    }
    body = b"".join(_field(name, value.encode()) for name, value in fields.items()) + _FILE
    await bucket.request(bucket.nobody, "POST", "/bucket", body, _FORM)


_ACL = f"""<AccessControlPolicy><Owner><ID>{ALICE.canonical_id}</ID></Owner><AccessControlList>
<Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">
<ID>{BOB.canonical_id}</ID></Grantee><Permission>READ</Permission></Grant>
<Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>
<Permission>WRITE</Permission></Grant><Grant><Grantee><EmailAddress>bob@example.com</EmailAddress>
</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>"""
_TAGS = "<Tagging><TagSet><Tag><Key>a&amp;b</Key><Value>é </Value></Tag></TagSet></Tagging>"
_DOCUMENTS = {
    "bucket?acl": [_ACL],
    "bucket?cors": [
        (
            "<CORSConfiguration><CORSRule><ID>i</ID><AllowedOrigin>https://*.example</AllowedOrigin>"
            "<AllowedMethod>PUT</AllowedMethod><AllowedHeader>x-*</AllowedHeader><ExposeHeader>etag"
            "</ExposeHeader><MaxAgeSeconds>10</MaxAgeSeconds></CORSRule></CORSConfiguration>"
        ),
        (
            "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET"
            "</AllowedMethod></CORSRule></CORSConfiguration>"
        ),
    ],
    "bucket?encryption": [
        (
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
            "<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
            "</ServerSideEncryptionConfiguration>"
        )
    ],
    "bucket?lifecycle": [
        (
            "<LifecycleConfiguration><Rule><ID>r</ID><Filter/><Status>Enabled</Status><Expiration>"
            "<Days>3</Days></Expiration></Rule></LifecycleConfiguration>"
        ),
        (
            "<LifecycleConfiguration><Rule><ID>r</ID><Filter><And><Prefix>a/</Prefix><Tag><Key>a</Key>"
            "<Value>b</Value></Tag><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></And></Filter>"
            "<Status>Enabled</Status><Expiration><Days>3</Days></Expiration>"
            "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>2"
            "</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
        ),
        (
            "<LifecycleConfiguration><Rule><Prefix/><Status>Enabled</Status><Expiration>"
            "<Date>2030-01-01T00:00:00Z</Date></Expiration><Transition><Days>0</Days><StorageClass>"
            "STANDARD_IA</StorageClass></Transition><AbortIncompleteMultipartUpload>"
            "<DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>"
            "</LifecycleConfiguration>"
        ),
    ],
    "bucket?object-lock": [
        (
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
            "<DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
            "</ObjectLockConfiguration>"
        )
    ],
    "bucket?ownershipControls": [
        (
            "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule>"
            "</OwnershipControls>"
        )
    ],
    "bucket?policy": [
        """{"Version":"2012-10-17","Id":"i","Statement":[{"Sid":"s","Effect":"Allow",
        "Principal":{"AWS":"*"},"Action":["s3:GetObject","s3:Put*"],
        "Resource":"arn:aws:s3:::bucket/a/*","Condition":{"NumericLessThan":{"s3:max-keys":"10"},
        "DateLessThanIfExists":{"aws:CurrentTime":"2030-01-01T00:00:00Z"},
        "ForAnyValue:StringLike":{"s3:RequestObjectTagKeys":["a*"]}}}]}""",
        """{"Statement":{"Effect":"Deny","NotPrincipal":{"CanonicalUser":"a"},"NotAction":"s3:*",
        "NotResource":["arn:aws:s3:::bucket"],"Condition":{"IpAddress":{"aws:SourceIp":
        "127.0.0.0/8"},"Null":{"aws:referer":true},"DateGreaterThan":{"aws:EpochTime":12}}}}""",
    ],
    "bucket?publicAccessBlock": [
        (
            "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>"
            "<RestrictPublicBuckets>false</RestrictPublicBuckets></PublicAccessBlockConfiguration>"
        )
    ],
    "bucket?tagging": [_TAGS],
    "bucket?versioning": [
        (
            "<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Disabled</MfaDelete>"
            "</VersioningConfiguration>"
        )
    ],
    "bucket?logging": [
        (
            "<BucketLoggingStatus><LoggingEnabled><TargetBucket>bucket</TargetBucket><TargetPrefix>log/"
            "</TargetPrefix></LoggingEnabled></BucketLoggingStatus>"
        )
    ],
    "bucket?website": [
        (
            "<WebsiteConfiguration><IndexDocument><Suffix>key</Suffix></IndexDocument><ErrorDocument>"
            "<Key>a/key</Key></ErrorDocument><RoutingRules><RoutingRule><Condition><KeyPrefixEquals>a/"
            "</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith>b/</ReplaceKeyPrefixWith>"
            "<HttpRedirectCode>302</HttpRedirectCode></Redirect></RoutingRule></RoutingRules>"
            "</WebsiteConfiguration>"
        ),
        (
            "<WebsiteConfiguration><RedirectAllRequestsTo><HostName>b.example</HostName><Protocol>http"
            "</Protocol></RedirectAllRequestsTo></WebsiteConfiguration>"
        ),
    ],
    "bucket/a/key?acl": [_ACL],
    "bucket/a/key?legal-hold": ["<LegalHold><Status>ON</Status></LegalHold>"],
    "bucket/a/key?retention": [
        (
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2031-01-01T00:00:00Z</RetainUntilDate>"
            "</Retention>"
        )
    ],
    "bucket/a/key?tagging": [_TAGS],
}
_HEADERS = (
    (
        "x-amz-tagging: a=b&c=%C3%A9\nx-amz-object-lock-mode: GOVERNANCE\n"
        "x-amz-object-lock-retain-until-date: 2031-01-01T00:00:00Z\n"
        "x-amz-object-lock-legal-hold: ON\n"
        "x-amz-bypass-governance-retention: true\ncache-control: no-store"
    ),
    (
        f'x-amz-grant-read: id="{BOB.canonical_id}", emailAddress=bob@example.com\n'
        "x-amz-grant-write-acp: uri=http://acs.amazonaws.com/groups/global/AllUsers\n"
        "x-amz-storage-class: STANDARD_IA\nx-amz-meta-a: b\nif-none-match: *"
    ),
    (
        "x-amz-acl: public-read\nx-amz-tagging-directive: REPLACE\n"
        "x-amz-metadata-directive: REPLACE\n"
        'range: bytes=0-1\nif-range: "a"\nif-match: "etag"\nx-amz-checksum-crc32: AAAAAA==\n'
        "x-amz-expected-bucket-owner: a\nx-amz-checksum-algorithm: SHA256\nexpect: 100-continue"
    ),
    (
        "x-amz-server-side-encryption: aws:kms\nx-amz-server-side-encryption-aws-kms-key-id: k\n"
        "x-amz-server-side-encryption-context: e30=\n"
        "x-amz-server-side-encryption-customer-algorithm: AES256\n"
        "x-amz-copy-source-if-modified-since: Fri, 24 May 2013 00:00:00 GMT"
    ),
)
_QUERIES = (
    "versions&key-marker=a&version-id-marker=null&prefix=a&delimiter=%2F&encoding-type=url",
    "list-type=2&start-after=a&continuation-token=&fetch-owner=true&max-keys=3",
    "uploads&upload-id-marker=a&key-marker=b&max-uploads=1",
    "versionId=null&partNumber=1&response-expires=x&x-amz-acl=private",
    "uploadId=AAAAAAAAAAAAAAAAAAAAAA&partNumber=1&max-parts=3&part-number-marker=1",
    "tagging&versionId=null&x-amz-meta-a=b",
    "attributes&x-amz-object-attributes=ETag,ObjectParts",
)
_FORM_SEED = (
    _field("key", b"k${filename}")
    + _field("Cache-Control", b"no-store")
    + _field("x-amz-meta-a", "é".encode())
    + _field("tagging", _TAGS.encode())
    + _field("success_action_redirect", b"http://a.example/?b")
    + _FILE
)
_POLICY = (
    '{"expiration":"2099-01-01T00:00:00Z","conditions":[{"bucket":"bucket"},["starts-with","$key",'
    '"k"],["eq","$acl","private"],["content-length-range",0,10]]}'
)

_COST = 20

WHOLE_REQUESTS = [
    *(
        Decoder(
            f"put-{target.replace('/', '-').replace('?', '-')}",
            _document(f"/{target}"),
            encoded(seeds),
            _COST,
        )
        for target, seeds in _DOCUMENTS.items()
    ),
    Decoder("object-headers", _check(_write_with_headers), encoded(_HEADERS), _COST),
    Decoder("operation-query", _check(_query), encoded(_QUERIES), _COST),
    Decoder("form", _check(_form), (_FORM_SEED, _field("key", b"k") + _FILE), _COST),
    Decoder("form-policy", _check(_form_policy), encoded([_POLICY]), _COST),
]
