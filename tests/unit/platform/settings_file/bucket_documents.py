"""Valid and invalid bucket settings for a stack file."""

from typing import Any

ARN = "arn:aws:s3:::photos"
ANONYMOUS = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}/*"}


def policy(**changes: Any) -> dict[str, Any]:
    statement = {key: value for key, value in {**ANONYMOUS, **changes}.items() if value is not None}
    return {"policy": {"Version": "2012-10-17", "Statement": [statement]}}


def rule(**parts: Any) -> dict[str, Any]:
    changed = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}, **parts}
    found = {key: value for key, value in changed.items() if value is not None}
    return {"lifecycle": {"Rules": [found]}}


def cors(**parts: Any) -> dict[str, Any]:
    return {"cors": {"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"], **parts}]}}


def lock(**retention: Any) -> dict[str, Any]:
    rule = {"DefaultRetention": retention}
    return {"object_lock": {"ObjectLockEnabled": "Enabled", "Rule": rule}}


def encryption(**default: Any) -> dict[str, Any]:
    return {"encryption": {"Rules": [{"ApplyServerSideEncryptionByDefault": default}]}}


def website(**parts: Any) -> dict[str, Any]:
    return {"website": {"IndexDocument": {"Suffix": "index.html"}, **parts}}


STATEMENT = "policy.Statement[0]"
RULE = "lifecycle.Rules[0]"
TAGGED = {"Tag": {"Key": "a", "Value": "b"}}
SMALL = {"Prefix": "a", "ObjectSizeLessThan": 9}
INVALID_CONDITIONS = [
    ("IpAddress", "aws:SourceIp", "10.0.0.0/33", "10.0.0.0/33"),
    ("IpAddress", "aws:SourceIpp", "10.0.0.0/8", "spelling"),
    ("DateLessThan", "aws:CurrentTime", "2040-13-45", "2040-13-45"),
]
REFUSED_BY_S3 = [
    *(
        (
            policy(Condition={operator: {key: value}}),
            f"{STATEMENT}.Condition.{operator}.{key}",
            reason,
        )
        for operator, key, value, reason in INVALID_CONDITIONS
    ),
    (policy(Principal={"AWS": ["*", "123"]}), f"{STATEMENT}.Principal.AWS[1]", "12-digit"),
    (policy(Resource="*"), f"{STATEMENT}.Resource", f"Use {ARN} or"),
    (
        policy(Resource=None, NotResource=[ARN, f"{ARN}2"]),
        f"{STATEMENT}.NotResource[1]",
        "not refer",
    ),
    (
        policy(Condition={"StringLike": {"s3:prefix": "a"}}),
        f"{STATEMENT}.Condition.StringLike.s3:prefix",
        "not available",
    ),
    (rule(ID="x" * 256), RULE, "255"),
    ({"tags": {"teams": "a,b"}}, "tags.teams", "letters, digits"),
    ({"website": {"RedirectAllRequestsTo": {"HostName": "a b"}}}, "website", "whitespace"),
    (
        {"acl": {"Grants": [{"Grantee": {"Type": "Group", "URI": "all"}, "Permission": "READ"}]}},
        "acl.Grants[0].Grantee.URI",
        "AllUsers",
    ),
    (policy(Action="s3:GetObjct"), f"{STATEMENT}.Action", "not an S3 action"),
    (policy(Resource="arn:aws:s3:::other/*"), f"{STATEMENT}.Resource", "not refer to this bucket"),
    (policy(Principal={"AWS": "alice"}), f"{STATEMENT}.Principal.AWS", "CanonicalUser: user/NAME"),
    (policy(Principal=None), f"{STATEMENT}.Principal", "is missing"),
    (policy(NotPrincipal="*"), f"{STATEMENT}.NotPrincipal", "cannot be combined with"),
    (policy(Effect="allow"), f"{STATEMENT}.Effect", "must be Allow or Deny"),
    (policy(Efect="Allow"), f"{STATEMENT}.Efect", "not a valid key"),
    (policy(Condition={"Bool": {}}), f"{STATEMENT}.Condition.Bool", "non-empty"),
    (
        policy(Condition={"StringEqual": {"aws:username": "a"}}),
        f"{STATEMENT}.Condition.StringEqual",
        "not a valid condition operator",
    ),
    (rule(Expiration=None), RULE, "has no action"),
    (rule(Expiration={"Days": 0}), f"{RULE}.Expiration.Days", "1 or more"),
    (rule(Expiration={"Days": 1, "Date": "2040-01-01"}), f"{RULE}.Expiration", "exactly one"),
    (rule(Expiration={"Date": "2040-01-01T08:00:00Z"}), f"{RULE}.Expiration.Date", "midnight"),
    (rule(Prefix="a"), f"{RULE}.Prefix", "combined with Filter"),
    (rule(Transitions=[{"Days": 1}]), f"{RULE}.Transitions[0].StorageClass", "STANDARD_IA"),
    (
        rule(Expiration=None, NoncurrentVersionExpiration={}),
        f"{RULE}.NoncurrentVersionExpiration",
        "NoncurrentDays",
    ),
    (rule(Filter={"And": {}}), f"{RULE}.Filter.And", "not be empty"),
    (
        rule(Filter=TAGGED, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}),
        f"{RULE}.AbortIncompleteMultipartUpload",
        "nothing but a Prefix",
    ),
    (
        rule(Filter={"And": SMALL}, Expiration={"ExpiredObjectDeleteMarker": True}),
        f"{RULE}.Expiration.ExpiredObjectDeleteMarker",
        "nothing but a Prefix",
    ),
    (cors(AllowedMethods=["FETCH"]), "cors.CORSRules[0].AllowedMethods[0]", "GET, PUT"),
    (
        cors(AllowedOrigins=["*.*"]),
        "cors.CORSRules[0].AllowedOrigins[0]",
        "'*' wildcards (the limit is 1)",
    ),
    (lock(Mode="GOVERNANCE"), "object_lock.Rule.DefaultRetention", "exactly one of Days, Years"),
    (lock(Mode="GOVERNANCE", Days=0), "object_lock.Rule.DefaultRetention.Days", "1 to 36500"),
    (lock(Days=1), "object_lock.Rule.DefaultRetention.Mode", "is missing"),
    (
        encryption(SSEAlgorithm="AES256", KMSMasterKeyID="a"),
        "encryption.Rules[0].ApplyServerSideEncryptionByDefault.KMSMasterKeyID",
        "requires `SSEAlgorithm: aws:kms`",
    ),
    (website(IndexDocument={"Suffix": "a/b"}), "website.IndexDocument.Suffix", "index.html"),
    (
        website(RedirectAllRequestsTo={"HostName": "example.com"}),
        "website.RedirectAllRequestsTo",
        "cannot be combined with other",
    ),
    (
        website(RoutingRules=[{"Redirect": {"HttpRedirectCode": "200"}}]),
        "website.RoutingRules[0].Redirect.HttpRedirectCode",
        "301 to 399",
    ),
    (website(RoutingRules=[]), "website.RoutingRules", "1 to 50"),
    (
        website(RoutingRules=[{"Redirect": {"HostName": "a"}, "Condition": {}}]),
        "website.RoutingRules[0].Condition",
        "not be empty",
    ),
    ({"tags": {"aws:x": "1"}}, "tags.aws:x", "reserved by S3"),
    ({"tags": {"k": "v" * 257}}, "tags.k", "256"),
]
"""What a stack file may not have, each with its place; the server refuses it as well."""
