"""The rules of the model, each with its evidence that Amazon S3 behaves in this way.

A rule has a public recording of Amazon's response, a page of Amazon's documentation, both, or no
evidence. A difference from a rule without evidence only warns. See `Requirements.status_of`.
Users accept differences by these names, so never rename a rule.
"""

from __future__ import annotations

from typing import NamedTuple

RECORDINGS_URL = "https://github.com/localstack/localstack/tree/main/tests/aws/services/s3"


class Rule(NamedTuple):
    """A statement about S3, and its evidence.

    Attributes:
        page: The page that states the rule, below the root of the S3 documentation, if any.
        recording: The test at `RECORDINGS_URL` whose snapshot of Amazon S3 shows the rule, or the
            address of another page that quotes Amazon's response, if any.
    """

    statement: str
    page: str = ""
    recording: str = ""

    @property
    def evidence(self) -> str:
        """The strongest kind of evidence: `recording`, `documentation` or `none`."""
        return "recording" if self.recording else "documentation" if self.page else "none"

    @property
    def url(self) -> str:
        """The address of the page or else of the recordings. It is empty without evidence."""
        if self.page:
            return f"https://docs.aws.amazon.com/AmazonS3/latest/{self.page}.html"
        return self.recording_url

    @property
    def recording_url(self) -> str:
        """The address of the recording, if there is one."""
        return RECORDINGS_URL if self.recording.startswith("test_") else self.recording

    @property
    def citation(self) -> str:
        """A sentence that names all evidence."""
        sources = [f"the recording {self.recording} of Amazon S3"] * bool(self.recording)
        sources += [self.url] * bool(self.page)
        return f"Evidence: {' and '.join(sources) or 'none, so a difference only warns'}."


# The statements, by the page that documents them. The empty page has the undocumented rules.
_PAGES = {
    "userguide/object-lock-overview": {
        "governance-retention": "A version in governance mode is deleted only with a bypass.",
        "governance-shortening": "A governance retention is shortened only with a bypass.",
        "compliance-retention": "Nobody can delete a version in compliance mode before its date.",
        "compliance-shortening": "Nobody can shorten or remove a compliance retention.",
        "compliance-mode": "Nobody can change the mode of a compliance retention.",
        "legal-hold": "Nobody can delete a version that has a legal hold.",
        "default-retention": "Every new version without a retention gets the bucket's default.",
        "lock-state": "A version has exactly the retention and legal hold that were last set.",
        "lock-versioning": "Object Lock needs versioning, which can then not be suspended.",
        "lock-configuration": "A bucket keeps its default retention, and never loses Object Lock.",
        "lock-required": "A bucket without Object Lock refuses retentions and legal holds.",
    },
    "userguide/access-policy-language-overview": {
        "policy-deny": "A Deny statement applies to every caller, and overrides every grant.",
        "policy-scope": "An Allow statement grants only its actions, resources and principals.",
    },
    "userguide/example-bucket-policies": {
        "forwarded-address": "aws:SourceIp is where a request originates, not its X-Forwarded-For.",
    },
    "userguide/amazon-s3-policy-keys": {
        "policy-condition": "A statement applies exactly if all its conditions hold.",
    },
    "userguide/access-control-auth-workflow-object-operation": {
        "other-account": "Another account has no access unless a policy or an ACL grants it.",
        "denied-write": "A request that is denied changes nothing.",
    },
    "userguide/acl-overview": {
        "acl-scope": "An ACL grants only its permissions, and only for its bucket or version.",
        "acl-grants": "A bucket or version has exactly the grants that were last set.",
    },
    "userguide/access-control-block-public-access": {
        "block-public-acls": "With BlockPublicAcls, a request with a public ACL is refused.",
        "ignore-public-acls": "With IgnorePublicAcls, a public ACL grants nothing.",
        "block-public-policy": "With BlockPublicPolicy, a public policy is refused.",
        "restrict-public-buckets": "With RestrictPublicBuckets, a public policy grants nothing.",
        "policy-status": "GetBucketPolicyStatus reports whether the policy is public.",
    },
    "userguide/about-object-ownership": {
        "acls-disabled": "With BucketOwnerEnforced, ACLs grant nothing and cannot be set.",
    },
    "userguide/specifying-s3-encryption": {
        "server-encryption": "Responses report SSE-S3 if the request or the bucket asked for it.",
    },
    "userguide/ServerSideEncryptionCustomerKeys": {
        "missing-customer-key": "Data with SSE-C is not read, copied or extended without a key.",
        "wrong-customer-key": "Data with SSE-C is not read, copied or extended with another key.",
        "customer-encryption": "Responses report the digest of an object's SSE-C key.",
        "encryption-parameters": "Invalid or contradictory encryption headers are refused.",
    },
    "userguide/cors": {
        "cors-refusal": "An origin is allowed only if a rule matches it, the method and headers.",
        "cors-headers": "A response has the CORS headers of the first rule that matches.",
    },
    "": {
        "lock-parameters": "A retention needs both a mode and a date.",
        "stored-setting": "A bucket reports the protective settings that were last stored.",
        "refused": "A valid request succeeds.",
        "status": "A successful request has its documented status code.",
        "future-date": "A presigned URL does not work an hour before its date.",
        "default-type": "An object without a Content-Type is returned as an octet stream.",
        "content-encoding": "An object with a Content-Encoding is returned as it was stored.",
        "missing-part": "A read of a part that does not exist is refused.",
        "if-match-missing-key": "A write with If-Match fails if the object does not exist.",
        "self-copy": "An object can be copied onto itself only if something changes.",
        "repeated-delete-marker": "A deletion adds a marker even if the object does not exist.",
        "copy-range": "The range of a part copy must be within the source.",
        "metadata-symbols": "Metadata may have underscores in its names and quotes in its values.",
        "metadata-values": "A metadata value may be empty, or contain repeated spaces.",
    },
    "API/ErrorResponses": {
        "server-error": "A request does not fail with a server error every time.",
        "missing-key": "A request for a missing object fails with NoSuchKey.",
        "missing-version": "A request for a missing version fails with NoSuchVersion.",
        "missing-upload": "A request for a finished or unknown upload fails with NoSuchUpload.",
        "missing-bucket": "A request for a deleted bucket fails with NoSuchBucket.",
        "wrong-secret": "A request with a wrong secret key fails with SignatureDoesNotMatch.",
        "unknown-key": "A request with an unknown access key fails with InvalidAccessKeyId.",
        "clock-skew": "A request whose date is an hour from the server's time is refused.",
        "incomplete-body": "An upload that ends before its declared length stores nothing.",
        "unsatisfiable-range": "A range that starts beyond the end fails with InvalidRange.",
    },
    "API/sig-v4-header-based-auth": {
        "altered-request": "A signature is valid only for its method, key, query and headers.",
        "unsigned-header": "The signature must cover every x-amz-* header.",
        "altered-body": "The body must match its signed hash or chunk signatures.",
    },
    "userguide/using-presigned-url": {
        "expiry": "A presigned URL or form stops working when it expires.",
        "expiry-limit": "A presigned URL is valid for at most seven days.",
    },
    "userguide/HTTPPOSTForms": {
        "form-policy": "A form upload must meet its policy, which must cover every field.",
    },
    "userguide/access-control-overview": {
        "anonymous": "A request without credentials fails with AccessDenied.",
    },
    "userguide/object-keys": {
        "key-length": "A key has at most 1,024 bytes.",
        "key-names": "Any UTF-8 string is a key, and different strings are different objects.",
    },
    "userguide/UsingMetadata": {
        "metadata": "An object has exactly the user metadata of the request that created it.",
        "metadata-size": "User metadata has at most 2 KB.",
        "headers": "An object has exactly the content headers of the request that created it.",
        "redirect": "An object keeps its website redirect location, which a copy does not inherit.",
        "storage-class": "An object keeps its storage class.",
        "last-modified": "Last-Modified is the time of the write, and never changes.",
    },
    "userguide/checking-object-integrity": {
        "etag": "The ETag is the MD5 digest of the data or of its parts' digests, except with KMS.",
        "content-md5": "An upload with a wrong or malformed Content-MD5 is refused.",
        "wrong-checksum": "An upload with a wrong x-amz-checksum-* value is refused.",
        "checksum": "An object keeps its checksum, and every returned checksum is correct.",
    },
    "API/API_GetObject": {
        "content": "A read returns the bytes and the length of the last write.",
        "range": "A range read returns the requested bytes with 206 and a Content-Range.",
        "part-read": "A read with partNumber returns that part and the number of parts.",
        "read-if-match": "A read fails with 412 unless If-Match matches.",
        "read-if-none-match": "A read returns 304 with the ETag if If-None-Match matches.",
        "read-if-modified": "A read returns 304 unless the object is newer than If-Modified-Since.",
        "read-if-unmodified": "A read fails if the object is newer than If-Unmodified-Since.",
        "response-overrides": "The response-* parameters replace the headers of the response.",
        "tag-count": "x-amz-tagging-count is the number of the object's tags.",
        "etag-lists": "Read conditions accept * and lists as in RFC 7232, and unquoted ETags.",
        "malformed-response": "A response can be parsed, and its timestamps have S3's formats.",
    },
    "API/API_GetObjectAttributes": {
        "attributes": "GetObjectAttributes returns the object's ETag, size and parts.",
    },
    "API/API_PutObject": {
        "if-none-match": "A write with If-None-Match fails with 412 if the object exists.",
        "if-match": "A write with If-Match fails with 412 if the object has another ETag.",
    },
    "API/API_CopyObject": {
        "copy-condition": "A copy fails with 412 unless its source meets the conditions.",
    },
    "API/API_DeleteObject": {
        "delete-if-match": "A deletion with If-Match fails if the object has another ETag.",
    },
    "API/API_DeleteObjects": {
        "batch-result": "DeleteObjects reports each key as deleted, unless it is quiet.",
        "batch-size": "DeleteObjects accepts at most 1,000 keys.",
    },
    "userguide/object-tagging": {
        "tags": "Each version has exactly the tags that were last set.",
        "tag-limits": "An object has at most ten tags, with distinct keys of limited length.",
    },
    "userguide/versioning-workflows": {
        "version-id": "Each write gets a new version ID, which every response about it reports.",
        "null-version": "Unless versioning is enabled, the version ID is null or absent.",
        "versioning-status": "A bucket reports the versioning status that was last set.",
    },
    "userguide/DeleteMarker": {
        "delete-marker": "A deletion in a versioned bucket adds a marker, which responses report.",
        "marker-read": "A read of a delete marker's version ID is refused.",
    },
    "API/API_ListObjectsV2": {
        "list-keys": "A listing has every matching key once, in the order of its UTF-8 bytes.",
        "list-prefixes": "A delimiter groups keys into common prefixes, each listed once.",
        "list-paging": "A page respects its limit, and leads to the next page if entries remain.",
        "list-fields": "A listed entry has the size, ETag and storage class of its object.",
        "list-owner": "A listing with fetch-owner names each object's owner.",
        "list-echo": "A listing repeats its parameters, and counts its entries in KeyCount.",
    },
    "API/API_ListObjectVersions": {
        "list-versions": "Versions are listed from newest to oldest, and the newest is IsLatest.",
    },
    "API/API_ListMultipartUploads": {
        "list-uploads": "Every unfinished upload is listed once, in the order of the keys.",
        "upload-order": "The uploads of one key are listed in the order of their start.",
    },
    "API/API_ListParts": {
        "list-parts": "The latest upload of each part is listed, in the order of part numbers.",
    },
    "userguide/qfacts": {
        "part-number": "Part numbers are between 1 and 10,000.",
        "part-size": "Every part except the last has at least 5 MiB.",
    },
    "API/API_CompleteMultipartUpload": {
        "upload-id": "Each upload has a new ID, and responses name its bucket and key.",
        "invalid-part": "An upload is completed only with existing parts and their current ETags.",
        "part-order": "The list of parts is not empty, and is in ascending order.",
        "object-size": "An upload is completed only if it has its declared size.",
    },
    "API/API_DeleteBucket": {
        "bucket-not-empty": "A bucket with any version or delete marker cannot be deleted.",
    },
    "API/API_ListBuckets": {
        "list-buckets": "ListBuckets lists a bucket exactly while it exists.",
    },
}
_RECORDINGS = {
    "future-date": "https://github.com/minio/minio/issues/2638",
    "refused": "test_put_object",
    "status": "test_delete_object",
    "missing-key": "test_range_key_not_exists",
    "missing-version": "test_delete_object_versioned",
    "missing-upload": "test_multipart_no_such_upload",
    "missing-bucket": "test_get_object_no_such_bucket",
    "altered-request": "test_s3_put_presigned_url_with_different_headers",
    "unsigned-header": "test_put_url_metadata_with_sig_s3v4",
    "expiry": "test_s3_presigned_url_expired",
    "form-policy": "test_post_object_policy_validation_size",
    "key-names": "test_put_get_object_special_character",
    "metadata": "test_s3_copy_object_in_place_metadata_directive",
    "metadata-symbols": (
        "test_metadata_header_character_decoding, test_user_metadata_rfc2047_encoded"
    ),
    "default-type": "test_put_object",
    "headers": "test_put_and_get_object_with_content_language_disposition",
    "content-encoding": "test_s3_upload_download_gzip",
    "redirect": "test_s3_copy_object_in_place_website_redirect_location",
    "storage-class": "test_put_object_storage_class",
    "etag": "test_multipart_copy_object_etag",
    "content-md5": "test_s3_invalid_content_md5",
    "wrong-checksum": "test_put_object_checksum",
    "checksum": "test_s3_get_object_checksum",
    "content": "test_put_object_on_suspended_bucket",
    "range": "test_get_object_range",
    "unsatisfiable-range": "test_get_object_range",
    "part-read": "test_get_object_part",
    "missing-part": "test_get_object_part",
    "read-if-match": "test_s3_get_object_preconditions",
    "read-if-none-match": "test_s3_get_object_preconditions",
    "read-if-modified": "test_s3_get_object_preconditions",
    "read-if-unmodified": "test_s3_get_object_preconditions",
    "response-overrides": "test_s3_get_object_header_overrides",
    "tag-count": "test_put_object_with_tags",
    "attributes": "test_get_object_attributes",
    "if-none-match": "test_put_object_if_none_match",
    "if-match": "test_put_object_if_match",
    "if-match-missing-key": "test_put_object_if_match",
    "copy-condition": "test_s3_copy_object_preconditions",
    "self-copy": "test_s3_copy_object_in_place",
    "delete-if-match": "test_delete_object_if_match_non_express",
    "batch-result": "test_delete_objects",
    "tags": "test_object_tagging_versioned",
    "version-id": "test_delete_object_versioned",
    "null-version": "test_put_object_on_suspended_bucket",
    "versioning-status": "test_bucket_versioning_crud",
    "delete-marker": "test_delete_object_versioned",
    "repeated-delete-marker": "test_delete_object_versioned",
    "marker-read": "test_delete_object_versioned",
    "list-keys": "test_list_objects_v2_continuation_start_after",
    "list-prefixes": "test_list_objects_marker_common_prefixes",
    "list-paging": "test_list_objects_next_marker",
    "list-fields": "test_list_objects_next_marker",
    "list-echo": "test_list_objects_v2_with_prefix_and_delimiter",
    "list-versions": "test_list_objects_versions_markers",
    "list-uploads": "test_list_multiparts_next_marker",
    "upload-order": "test_list_multiparts_next_marker",
    "list-parts": "test_list_parts_pagination",
    "copy-range": "test_upload_part_copy_range",
    "part-number": "test_complete_multipart_parts_order",
    "part-size": "test_multipart_complete_multipart_too_small",
    "upload-id": "test_multipart_and_list_parts",
    "invalid-part": "test_multipart_complete_multipart_wrong_part",
    "part-order": "test_complete_multipart_parts_order",
    "object-size": "test_multipart_size_validation",
    "bucket-not-empty": "test_delete_versioned_bucket_with_objects",
    "governance-retention": "test_s3_object_retention",
    "governance-shortening": "test_object_lock_extend_duration",
    "compliance-retention": "test_s3_object_retention_compliance_mode",
    "compliance-shortening": "test_s3_object_retention_compliance_mode",
    "compliance-mode": "test_s3_object_retention_compliance_mode",
    "legal-hold": "test_delete_locked_object",
    "default-retention": "test_bucket_config_default_retention",
    "lock-state": "test_s3_copy_object_retention_lock",
    "lock-versioning": "test_disable_versioning_on_locked_bucket",
    "lock-configuration": "test_put_object_lock_configuration_exc",
    "lock-required": "test_s3_object_retention_exc",
    "lock-parameters": "test_s3_object_lock_mode_validation",
    "stored-setting": "test_crud_public_access_block",
    "acl-grants": "test_s3_object_acl",
    "server-encryption": "test_s3_bucket_encryption_sse_s3",
    "missing-customer-key": "test_object_retrieval_sse_c",
    "wrong-customer-key": "test_object_retrieval_sse_c",
    "customer-encryption": "test_put_object_lifecycle_with_sse_c",
    "encryption-parameters": "test_put_object_validation_sse_c",
    "cors-refusal": "test_cors_match_origins",
    "cors-headers": "test_cors_match_headers",
}
# Rules in descending order of harm. All other rules guard access or retention, and are the worst.
_HARM_TIERS = (
    # Data is lost, wrong or hidden.
    """content range part-read missing-key missing-version missing-bucket incomplete-body
    content-md5 wrong-checksum if-none-match if-match if-match-missing-key delete-if-match
    copy-condition read-if-match read-if-unmodified read-if-none-match read-if-modified list-keys
    list-prefixes list-paging list-versions version-id delete-marker invalid-part part-order
    copy-range object-size bucket-not-empty key-names content-encoding""".split(),
    # A request fails, or a property of an object is wrong.
    """refused server-error malformed-response metadata headers tags etag checksum last-modified
    list-fields list-uploads list-parts list-buckets batch-result upload-id missing-upload
    missing-part unsatisfiable-range marker-read attributes response-overrides versioning-status
    etag-lists metadata-symbols metadata-values""".split(),
    # Few programs notice the difference.
    """status key-length default-type metadata-size redirect storage-class tag-count self-copy
    batch-size tag-limits null-version repeated-delete-marker list-owner list-echo upload-order
    part-number part-size stored-setting policy-status lock-parameters cors-headers""".split(),
)
# These rules usually concern the whole store, so their differences do not name an operation.
GENERAL_RULES = frozenset({"clock-skew", "default-type", "future-date", "null-version", "redirect"})
# The rules that a program with unusual input reports under its alias.
ALIASED_RULES = {
    "key-names": (
        "refused",
        "content",
        "missing-key",
        "list-keys",
        "list-prefixes",
        "list-paging",
        "list-echo",
        "batch-result",
        "upload-id",
    ),
    "content-encoding": ("refused", "content", "range", "headers"),
    "metadata-values": ("refused", "metadata"),
    "metadata-symbols": ("refused", "metadata"),
    "etag-lists": ("refused", "read-if-"),
}
RULES = {
    name: Rule(statement, page, _RECORDINGS.get(name, ""))
    for page, statements in _PAGES.items()
    for name, statement in statements.items()
}


def rule_of(difference_name: str) -> Rule | None:
    """Return the rule that a difference breaks, or None if the model did not report it."""
    return RULES.get(difference_name.partition("/")[0])


def harm_rank(difference_name: str) -> int:
    """Return 0 for the most harmful differences, and higher numbers for less harmful ones."""
    if difference_name.endswith("/error-code"):
        return len(_HARM_TIERS) + 1
    rule = difference_name.partition("/")[0]
    return next((rank for rank, rules in enumerate(_HARM_TIERS, 1) if rule in rules), 0)
