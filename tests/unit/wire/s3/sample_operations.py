"""A request for each S3 operation on an existing bucket, with the permissions that it needs."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

_BUCKET_OPERATIONS = """
    GET                     ListObjects                          ListBucket
    GET ?list-type=2        ListObjectsV2                        ListBucket
    GET ?versions           ListObjectVersions                   ListBucketVersions
    GET ?uploads            ListMultipartUploads                 ListBucketMultipartUploads
    GET ?location           GetBucketLocation                    GetBucketLocation
    GET ?abac               GetBucketAbac                        GetBucketAbac
    GET ?acl                GetBucketAcl                         GetBucketAcl
    GET ?encryption         GetBucketEncryption                  GetEncryptionConfiguration
    GET ?accelerate         GetBucketAccelerateConfiguration     GetAccelerateConfiguration
    GET ?cors               GetBucketCors                        GetBucketCORS
    GET ?lifecycle          GetBucketLifecycleConfiguration      GetLifecycleConfiguration
    GET ?logging            GetBucketLogging                     GetBucketLogging
    GET ?notification       GetBucketNotificationConfiguration   GetBucketNotification
    GET ?notification-targets  ListNotificationTargets           GetBucketNotification
    GET ?object-lock        GetObjectLockConfiguration           GetBucketObjectLockConfiguration
    GET ?ownershipControls  GetBucketOwnershipControls           GetBucketOwnershipControls
    GET ?policy             GetBucketPolicy                      GetBucketPolicy
    GET ?policyStatus       GetBucketPolicyStatus                GetBucketPolicyStatus
    GET ?publicAccessBlock  GetPublicAccessBlock                 GetBucketPublicAccessBlock
    GET ?replication        GetBucketReplication                 GetReplicationConfiguration
    GET ?requestPayment     GetBucketRequestPayment              GetBucketRequestPayment
    GET ?tagging            GetBucketTagging                     GetBucketTagging
    GET ?versioning         GetBucketVersioning                  GetBucketVersioning
    GET ?website            GetBucketWebsite                     GetBucketWebsite
    HEAD                    HeadBucket                           ListBucket
    PUT ?abac               PutBucketAbac                        PutBucketAbac
    PUT ?acl                PutBucketAcl                         PutBucketAcl
    PUT ?encryption         PutBucketEncryption                  PutEncryptionConfiguration
    PUT ?accelerate         PutBucketAccelerateConfiguration     PutAccelerateConfiguration
    PUT ?cors               PutBucketCors                        PutBucketCORS
    PUT ?lifecycle          PutBucketLifecycleConfiguration      PutLifecycleConfiguration
    PUT ?logging            PutBucketLogging                     PutBucketLogging
    PUT ?notification       PutBucketNotificationConfiguration   PutBucketNotification
    PUT ?object-lock        PutObjectLockConfiguration           PutBucketObjectLockConfiguration
    PUT ?ownershipControls  PutBucketOwnershipControls           PutBucketOwnershipControls
    PUT ?policy             PutBucketPolicy                      PutBucketPolicy
    PUT ?publicAccessBlock  PutPublicAccessBlock                 PutBucketPublicAccessBlock
    PUT ?replication        PutBucketReplication                 PutReplicationConfiguration
    PUT ?requestPayment     PutBucketRequestPayment              PutBucketRequestPayment
    PUT ?tagging            PutBucketTagging                     PutBucketTagging
    PUT ?versioning         PutBucketVersioning                  PutBucketVersioning
    PUT ?website            PutBucketWebsite                     PutBucketWebsite
    DELETE                  DeleteBucket                         DeleteBucket
    DELETE ?encryption      DeleteBucketEncryption               PutEncryptionConfiguration
    DELETE ?cors            DeleteBucketCors                     PutBucketCORS
    DELETE ?lifecycle       DeleteBucketLifecycle                PutLifecycleConfiguration
    DELETE ?ownershipControls  DeleteBucketOwnershipControls     PutBucketOwnershipControls
    DELETE ?policy          DeleteBucketPolicy                   DeleteBucketPolicy
    DELETE ?publicAccessBlock  DeletePublicAccessBlock           PutBucketPublicAccessBlock
    DELETE ?replication     DeleteBucketReplication              PutReplicationConfiguration
    DELETE ?tagging         DeleteBucketTagging                  PutBucketTagging
    DELETE ?website         DeleteBucketWebsite                  DeleteBucketWebsite
"""
_REPORTS = {
    "analytics": "Analytics",
    "intelligent-tiering": "IntelligentTiering",
    "inventory": "Inventory",
    "metrics": "Metrics",
}
_TAGGING = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
_BODIES = {
    "?abac": "<AbacStatus><Status>Disabled</Status></AbacStatus>",
    "?encryption": """<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
        <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>
        </ServerSideEncryptionConfiguration>""",
    "?cors": """<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*
        </AllowedOrigin></CORSRule></CORSConfiguration>""",
    "?lifecycle": """<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter>
        <Prefix>x</Prefix></Filter><Expiration><Days>1</Days></Expiration></Rule>
        </LifecycleConfiguration>""",
    "?logging": "<BucketLoggingStatus/>",
    "?notification": "<NotificationConfiguration/>",
    "?object-lock": """<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
        </ObjectLockConfiguration>""",
    "?ownershipControls": """<OwnershipControls><Rule><ObjectOwnership>ObjectWriter
        </ObjectOwnership></Rule></OwnershipControls>""",
    "?policy": """{"Statement": {"Effect": "Allow", "Principal": {"AWS": "111111111111"},
        "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket"}}""",
    "?publicAccessBlock": "<PublicAccessBlockConfiguration/>",
    "?accelerate": """<AccelerateConfiguration><Status>Suspended</Status>
        </AccelerateConfiguration>""",
    "?replication": """<ReplicationConfiguration><Role>r</Role><Rule><Status>Disabled</Status>
        <Prefix/><Destination><Bucket>arn:aws:s3:::other</Bucket></Destination></Rule>
        </ReplicationConfiguration>""",
    "?requestPayment": """<RequestPaymentConfiguration><Payer>BucketOwner</Payer>
        </RequestPaymentConfiguration>""",
    "?tagging": _TAGGING,
    "?website": """<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>
        </WebsiteConfiguration>""",
    "?versioning": """<VersioningConfiguration><Status>Enabled</Status>
        </VersioningConfiguration>""",
}
_RETENTION = """<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2030-01-01</RetainUntilDate>
    </Retention>"""

_ETAG = '"8d777f385d3dfec8815d20f7496026dc"'
_REPLICATED = {"x-amz-replication-status": "REPLICA"}


class Operation(NamedTuple):
    """A request, and what its sender has to have.

    Attributes:
        needs: pairs of an action and the object it is about; an empty one for the bucket.
    """

    name: str
    method: str
    target: str
    needs: tuple[tuple[str, str], ...]
    body: str = ""
    headers: Mapping[str, str] = MappingProxyType({})


def of_object(
    name: str,
    method: str,
    key: str,
    query: str,
    actions: str,
    body: str = "",
    headers: Mapping[str, str] | None = None,
) -> Operation:
    needs = tuple((f"s3:{action}", key) for action in actions.split())
    return Operation(name, method, f"/bucket/{quote(key)}{query}", needs, body, headers or {})


def sample_operations(upload_id: str, versions: Mapping[str, str]) -> Iterator[Operation]:
    """All of them, but those that are about no bucket yet."""
    for line in _BUCKET_OPERATIONS.split("\n")[1:-1]:
        *asked, name, action = line.split()
        method, query = asked[0], "".join(asked[1:])
        needs = ((f"s3:{action}", ""),)
        body = _BODIES.get(query, "") if method == "PUT" else ""
        headers = {"x-amz-acl": "private"} if name == "PutBucketAcl" else {}
        yield Operation(name, method, f"/bucket{query}", needs, body, headers)
    for subresource, kind in _REPORTS.items():
        target, name = f"/bucket?{subresource}", f"Bucket{kind}Configuration"
        reading, writing = ((f"s3:{verb}{kind}Configuration", "") for verb in ("Get", "Put"))
        yield Operation(f"List{name}s", "GET", target, (reading,))
        yield Operation(f"Get{name}", "GET", f"{target}&id=a", (reading,))
        yield Operation(f"Delete{name}", "DELETE", f"{target}&id=a", (writing,))
    resource = f"/v20180820/tags/{quote('arn:aws:s3:::bucket', safe='')}"
    for name, method, query, body in (
        ("ListTagsForResource", "GET", "", ""),
        ("TagResource", "POST", "", "<TagResourceRequest/>"),
        ("UntagResource", "DELETE", "?tagKeys=a", ""),
    ):
        yield Operation(name, method, f"{resource}{query}", ((f"s3:{name}", ""),), body)
    for key, version_id in versions.items():
        yield from _of_existing_object(key, f"?versionId={version_id}")
    upload = f"?uploadId={upload_id}"
    copy_of = {"x-amz-copy-source": "/bucket/theirs"}
    source = (("s3:GetObject", "theirs"),)
    yield of_object("PutObject", "PUT", "new", "", "PutObject", "data")
    yield of_object("PutObject", "PUT", "new", "", "PutObject ReplicateObject", "data", _REPLICATED)
    yield of_object("CreateMultipartUpload", "POST", "new", "?uploads", "PutObject")
    yield of_object("ListParts", "GET", "upload", upload, "ListMultipartUploadParts")
    yield of_object("UploadPart", "PUT", "upload", f"{upload}&partNumber=2", "PutObject", "data")
    copied = of_object(
        *("UploadPartCopy", "PUT", "upload", f"{upload}&partNumber=2", "PutObject", "", copy_of)
    )
    yield copied._replace(needs=copied.needs + source)
    copied = of_object("CopyObject", "PUT", "new", "", "PutObject", "", copy_of)
    yield copied._replace(needs=copied.needs + source)
    renamed = of_object(
        *("RenameObject", "PUT", "new", "?renameObject", "PutObject", ""),
        {"x-amz-rename-source": "/bucket/theirs"},
    )
    yield renamed._replace(needs=(*renamed.needs, ("s3:DeleteObject", "theirs"), *source))
    parts = "<Part><PartNumber>1</PartNumber><ETag>8d777f385d3dfec8815d20f7496026dc</ETag></Part>"
    yield of_object(
        *("CompleteMultipartUpload", "POST", "upload", upload, "PutObject"),
        f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>",
    )
    yield of_object("AbortMultipartUpload", "DELETE", "upload", upload, "AbortMultipartUpload")


def _of_existing_object(key: str, version: str) -> Iterator[Operation]:
    yield of_object("GetObject", "GET", key, "", "GetObject")
    yield of_object("GetObject", "GET", key, version, "GetObjectVersion")
    yield of_object("HeadObject", "HEAD", key, "", "GetObject")
    yield of_object("HeadObject", "HEAD", key, version, "GetObjectVersion")
    yield of_object("GetObjectAcl", "GET", key, "?acl", "GetObjectAcl")
    yield of_object("GetObjectAcl", "GET", key, f"{version}&acl", "GetObjectVersionAcl")
    for method, verb, body in (
        ("GET", "Get", ""),
        ("PUT", "Put", _TAGGING),
        ("DELETE", "Delete", ""),
    ):
        query, action = f"{version}&tagging", f"{verb}ObjectVersionTagging"
        yield of_object(f"{verb}ObjectTagging", method, key, query, action, body)
    matching = {"if-match": _ETAG}
    yield of_object("PutObject", "PUT", key, "", "PutObject GetObject", "data", matching)
    yield of_object("DeleteObject", "DELETE", key, "", "DeleteObject GetObject", "", matching)
    yield of_object("DeleteObject", "DELETE", key, "", "DeleteObject", "", {"if-match": "*"})
    yield of_object(
        *("GetObjectAttributes", "GET", key, "?attributes", "GetObject GetObjectAttributes", ""),
        {"x-amz-object-attributes": "ETag"},
    )
    yield of_object("ListObjectAnnotations", "GET", key, "?annotation", "ListObjectAnnotations")
    yield of_object("GetObjectLegalHold", "GET", key, "?legal-hold", "GetObjectLegalHold")
    yield of_object("GetObjectRetention", "GET", key, "?retention", "GetObjectRetention")
    yield of_object("GetObjectTagging", "GET", key, "?tagging", "GetObjectTagging")
    yield of_object(
        *("PutObjectAcl", "PUT", key, "?acl", "PutObjectAcl", "", {"x-amz-acl": "private"})
    )
    days = "<RestoreRequest><Days>1</Days></RestoreRequest>"
    yield of_object("RestoreObject", "POST", key, "?restore", "RestoreObject", days)
    hold = "<LegalHold><Status>OFF</Status></LegalHold>"
    yield of_object("PutObjectLegalHold", "PUT", key, "?legal-hold", "PutObjectLegalHold", hold)
    yield of_object(
        "PutObjectRetention", "PUT", key, "?retention", "PutObjectRetention", _RETENTION
    )
    yield of_object("PutObjectTagging", "PUT", key, "?tagging", "PutObjectTagging", _TAGGING)
    yield of_object("DeleteObjectTagging", "DELETE", key, "?tagging", "DeleteObjectTagging")
    yield of_object("DeleteObject", "DELETE", key, "", "DeleteObject")
    yield of_object(
        "DeleteObject", "DELETE", key, "", "DeleteObject ReplicateDelete", "", _REPLICATED
    )
    yield of_object("DeleteObject", "DELETE", key, version, "DeleteObjectVersion")
    body = f"<Delete><Object><Key>{key}</Key></Object></Delete>"
    yield Operation("DeleteObjects", "POST", "/bucket?delete", (("s3:DeleteObject", key),), body)
