"""Parses the bucket settings in a stack file. Each setting is a string or an S3 API document.

Values that S3 would reject are rejected here, so that `up` fails before it changes anything.
Source: S3 API Reference, the page of each operation, and S3 User Guide, "Lifecycle configuration
elements" and "Elements of a CORS configuration".
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.policy_document import (
    is_public,
    read_canonical_id,
    read_policy,
)
from rucket_platform.settings_file.s3_documents import read_document
from rucket_platform.topology import BUCKET_SETTINGS

_VERSIONING = ("Enabled", "Suspended")
_ENFORCED = "BucketOwnerEnforced"
_OWNERSHIPS = (_ENFORCED, "BucketOwnerPreferred", "ObjectWriter")
_PRIVATE = "private"
_CANNED_ACLS = (_PRIVATE, "public-read", "public-read-write", "authenticated-read")
_PUBLIC_GROUPS = ("/AllUsers", "/AuthenticatedUsers")
_TAGS_MAX = 50
_TAG_KEY_LENGTH_MAX = 128
_TAG_VALUE_LENGTH_MAX = 256
_CORS_METHODS = ("GET", "PUT", "POST", "DELETE", "HEAD")
_CORS_RULES_MAX = 100
_LIFECYCLE_RULES_MAX = 1000
_ROUTING_RULES_MAX = 50
_RETENTION_MAX = {"Days": 36_500, "Years": 100}
_ACTIONS = (
    "Expiration",
    "Transitions",
    "NoncurrentVersionExpiration",
    "NoncurrentVersionTransitions",
    "AbortIncompleteMultipartUpload",
)

Document = dict[str, Any]


def read_bucket_settings(values: Mapping[str, object], path: str, bucket: str) -> dict[str, Any]:
    """Validate the declared settings of a bucket and return them by name.

    Args:
        values: The bucket's mapping in the stack file. Keys that are not settings are ignored.
        path: The path of that mapping, for error messages.
        bucket: The bucket's name.

    Raises:
        TopologyError: S3 would reject a setting. The error names the first invalid field.
    """
    settings = {
        name: _read(name, values[name], f"{path}.{name}", bucket)
        for name in BUCKET_SETTINGS
        if values.get(name) is not None
    }
    _check_conflicts(settings, path)
    return settings


def _read(name: str, value: object, path: str, bucket: str) -> Any:
    if name == "versioning":
        return _read_choice(value, _VERSIONING, path)
    if name == "ownership":
        return _read_choice(value, _OWNERSHIPS, path)
    if name == "acl" and not isinstance(value, Mapping):
        return _read_choice(value, _CANNED_ACLS, path)
    if not isinstance(value, Mapping):
        raise TopologyError(path, "the value must be a mapping")
    if not value and name in _MAY_BE_EMPTY:
        return {}
    if name == "tags":
        return _read_tags(value, path)
    if name == "policy":
        return read_policy(value, path, bucket)
    operation, parameter, check = _DOCUMENTS[name]
    document = read_document(operation, parameter, value, path)
    check(document, path)
    return document


def _read_choice(value: object, allowed: tuple[str, ...], path: str) -> str:
    if isinstance(value, str) and value in allowed:
        return value
    raise TopologyError(path, f"the value must be one of {', '.join(allowed)}, not {value!r}")


def _read_tags(tags: Mapping[str, object], path: str) -> Document:
    if len(tags) > _TAGS_MAX:
        raise TopologyError(
            path, f"the bucket has {len(tags)} tags, but S3 allows at most {_TAGS_MAX}"
        )
    for key, value in tags.items():
        field_path = f"{path}.{key}"
        if not isinstance(value, str):
            raise TopologyError(
                field_path, f"the value must be a string (in quotes), not {value!r}"
            )
        if not 1 <= len(key) <= _TAG_KEY_LENGTH_MAX:
            raise TopologyError(
                field_path, f"a tag key must have 1 to {_TAG_KEY_LENGTH_MAX} characters"
            )
        if len(value) > _TAG_VALUE_LENGTH_MAX:
            raise TopologyError(
                field_path, f"a tag value must have at most {_TAG_VALUE_LENGTH_MAX} characters"
            )
        if key.lower().startswith("aws:"):
            raise TopologyError(field_path, "the tag prefix aws: is reserved by S3")
    return dict(tags)


def _check_conflicts(settings: Mapping[str, Any], path: str) -> None:
    """Reject settings that are valid individually but conflict with each other."""
    if "object_lock" in settings and settings.get("versioning") == "Suspended":
        raise TopologyError(
            f"{path}.versioning", "versioning can't be suspended on a bucket with object_lock"
        )
    acl = settings.get("acl")
    if acl is not None and settings.get("ownership") == _ENFORCED:
        raise TopologyError(
            f"{path}.acl",
            f"ACLs are disabled because `ownership` is {_ENFORCED}. Remove `acl`, or change "
            "`ownership`.",
        )
    block = settings.get("public_access_block", {})
    if block.get("BlockPublicAcls") and acl is not None and _is_public_acl(acl):
        raise TopologyError(
            f"{path}.acl",
            "this ACL grants public access, which the bucket's `public_access_block` setting "
            "does not allow",
        )
    policy = settings.get("policy")
    if block.get("BlockPublicPolicy") and policy and is_public(policy):
        raise TopologyError(
            f"{path}.policy",
            "this policy grants public access, which the bucket's `public_access_block` setting "
            "does not allow",
        )


def _is_public_acl(acl: str | Document) -> bool:
    if isinstance(acl, str):
        return acl != _PRIVATE
    return any(grant["Grantee"].get("URI", "").endswith(_PUBLIC_GROUPS) for grant in acl["Grants"])


def _check_acl(acl: Document, path: str) -> None:
    """Validate an ACL, and replace `user/NAME` grantees with references to the region's users."""
    if "Grants" not in acl:
        raise TopologyError(f"{path}.Grants", "this field is missing")
    for position, grant in enumerate(acl["Grants"]):
        field_path = f"{path}.Grants[{position}]"
        for part in ("Grantee", "Permission"):
            if part not in grant:
                raise TopologyError(f"{field_path}.{part}", "this field is missing")
        id_field = {"CanonicalUser": "ID", "Group": "URI"}.get(grant["Grantee"]["Type"])
        if id_field is None:
            raise TopologyError(
                f"{field_path}.Grantee.Type",
                "the value must be CanonicalUser or Group. For a user of this region, write "
                "`Type: CanonicalUser` and `ID: user/NAME`.",
            )
        if not grant["Grantee"].get(id_field):
            raise TopologyError(f"{field_path}.Grantee.{id_field}", "this field is missing")
        if id_field == "ID":
            grant["Grantee"]["ID"] = read_canonical_id(grant["Grantee"]["ID"])


def _check_object_lock(lock: Document, path: str) -> None:
    if "ObjectLockEnabled" not in lock:
        raise TopologyError(
            f"{path}.ObjectLockEnabled", "this field is missing. The only valid value is Enabled."
        )
    if "Rule" not in lock:
        return
    field_path = f"{path}.Rule.DefaultRetention"
    retention = lock["Rule"].get("DefaultRetention", {})
    if "Mode" not in retention:
        raise TopologyError(f"{field_path}.Mode", "this field is missing")
    given = _exactly_one(retention, tuple(_RETENTION_MAX), field_path)
    _check_range(retention, given, (1, _RETENTION_MAX[given]), field_path)


def _check_encryption(encryption: Document, path: str) -> None:
    rules = _rules(encryption, "Rules", 1, path)
    default = rules[0].get("ApplyServerSideEncryptionByDefault")
    field_path = f"{path}.Rules[0].ApplyServerSideEncryptionByDefault"
    if default is None:
        raise TopologyError(field_path, "this field is missing")
    if default["SSEAlgorithm"] not in ("AES256", "aws:kms"):
        raise TopologyError(f"{field_path}.SSEAlgorithm", "the value must be AES256 or aws:kms")
    if "KMSMasterKeyID" in default and default["SSEAlgorithm"] == "AES256":
        raise TopologyError(
            f"{field_path}.KMSMasterKeyID", "this field requires `SSEAlgorithm: aws:kms`"
        )


def _check_cors(cors: Document, path: str) -> None:
    for position, rule in enumerate(_rules(cors, "CORSRules", _CORS_RULES_MAX, path)):
        field_path = f"{path}.CORSRules[{position}]"
        for part in ("AllowedMethods", "AllowedOrigins"):
            if not rule[part]:
                raise TopologyError(f"{field_path}.{part}", "the value must not be empty")
        for number, method in enumerate(rule["AllowedMethods"]):
            _read_choice(method, _CORS_METHODS, f"{field_path}.AllowedMethods[{number}]")
        for part, wildcards_max in (
            ("AllowedOrigins", 1),
            ("AllowedHeaders", 1),
            ("ExposeHeaders", 0),
        ):
            for number, text in enumerate(rule.get(part, [])):
                if text.count("*") > wildcards_max:
                    raise TopologyError(
                        f"{field_path}.{part}[{number}]",
                        f"the value has too many '*' wildcards (the limit is {wildcards_max})",
                    )


def _check_lifecycle(lifecycle: Document, path: str) -> None:
    ids: list[str] = []
    for position, rule in enumerate(_rules(lifecycle, "Rules", _LIFECYCLE_RULES_MAX, path)):
        field_path = f"{path}.Rules[{position}]"
        if rule.get("ID") in ids:
            raise TopologyError(
                f"{field_path}.ID", f"{rule['ID']!r} is already the ID of another rule"
            )
        ids += [rule["ID"]] if "ID" in rule else []
        _check_lifecycle_rule(rule, field_path)


def _check_lifecycle_rule(rule: Document, path: str) -> None:
    if not any(action in rule for action in _ACTIONS):
        raise TopologyError(path, f"this rule has no action. Add one of {', '.join(_ACTIONS)}.")
    if "Filter" in rule and "Prefix" in rule:
        raise TopologyError(
            f"{path}.Prefix", "this field cannot be combined with Filter. Move it into Filter."
        )
    if "Prefix" not in rule:
        rule.setdefault("Filter", {})  # S3 requires an explicit empty filter to match all objects.
    if len(rule.get("Filter", {})) > 1:
        raise TopologyError(
            f"{path}.Filter", "this filter has several conditions. Wrap them in an `And` element."
        )
    _check_lifecycle_filter(rule, path)
    if "Expiration" in rule:
        field_path = f"{path}.Expiration"
        _exactly_one(rule["Expiration"], ("Days", "Date", "ExpiredObjectDeleteMarker"), field_path)
        _check_range(rule["Expiration"], "Days", (1, None), field_path)
        _check_midnight(rule["Expiration"], field_path)
    for position, transition in enumerate(rule.get("Transitions", [])):
        field_path = f"{path}.Transitions[{position}]"
        _exactly_one(transition, ("Days", "Date"), field_path)
        _check_range(transition, "Days", (0, None), field_path)
        _check_midnight(transition, field_path)
        _check_storage_class(transition, field_path)
    for position, transition in enumerate(rule.get("NoncurrentVersionTransitions", [])):
        field_path = f"{path}.NoncurrentVersionTransitions[{position}]"
        _check_range(transition, "NoncurrentDays", (0, None), field_path)
        _check_storage_class(transition, field_path)
    noncurrent = rule.get("NoncurrentVersionExpiration", {})
    field_path = f"{path}.NoncurrentVersionExpiration"
    if "NoncurrentVersionExpiration" in rule and not noncurrent:
        raise TopologyError(field_path, "this action needs NoncurrentDays")
    _check_range(noncurrent, "NoncurrentDays", (1, None), field_path)
    if "AbortIncompleteMultipartUpload" in rule:
        field_path = f"{path}.AbortIncompleteMultipartUpload"
        _exactly_one(rule["AbortIncompleteMultipartUpload"], ("DaysAfterInitiation",), field_path)
        _check_range(
            rule["AbortIncompleteMultipartUpload"], "DaysAfterInitiation", (1, None), field_path
        )


def _check_lifecycle_filter(rule: Document, path: str) -> None:
    """Reject tag and size filters in rules that abort uploads or remove expired delete markers.

    Unfinished uploads and delete markers have no tags or size to filter on.
    """
    found = rule.get("Filter", {})
    if found.get("And") == {}:
        raise TopologyError(f"{path}.Filter.And", "the value must not be empty")
    if found.get("And", found).keys() <= {"Prefix"}:
        return
    for field_path, is_requested in (
        ("AbortIncompleteMultipartUpload", "AbortIncompleteMultipartUpload" in rule),
        (
            "Expiration.ExpiredObjectDeleteMarker",
            rule.get("Expiration", {}).get("ExpiredObjectDeleteMarker"),
        ),
    ):
        if is_requested:
            raise TopologyError(
                f"{path}.{field_path}",
                "this lifecycle action can be used only if the rule's Filter contains nothing "
                "but a Prefix",
            )


def _check_website(website: Document, path: str) -> None:
    if "RedirectAllRequestsTo" in website:
        if len(website) > 1:
            raise TopologyError(
                f"{path}.RedirectAllRequestsTo",
                "this field cannot be combined with other website settings",
            )
        return
    suffix = website.get("IndexDocument", {}).get("Suffix", "")
    if not suffix or "/" in suffix:
        raise TopologyError(
            f"{path}.IndexDocument.Suffix", "the value must be a name such as index.html"
        )
    if "RoutingRules" not in website:
        return
    rules = _rules(website, "RoutingRules", _ROUTING_RULES_MAX, path)
    for position, rule in enumerate(rules):
        field_path = f"{path}.RoutingRules[{position}]"
        for part, name, codes in (
            ("Redirect", "HttpRedirectCode", range(301, 400)),
            ("Condition", "HttpErrorCodeReturnedEquals", range(400, 600)),
        ):
            if rule.get(part) == {}:
                raise TopologyError(f"{field_path}.{part}", "the value must not be empty")
            code = rule.get(part, {}).get(name)
            if code is not None and code not in map(str, codes):
                allowed = f"{codes[0]} to {codes[-1]}"
                raise TopologyError(
                    f"{field_path}.{part}.{name}", f"the value must be {allowed}, not {code!r}"
                )
        if {"ReplaceKeyWith", "ReplaceKeyPrefixWith"} <= rule["Redirect"].keys():
            raise TopologyError(
                f"{field_path}.Redirect.ReplaceKeyWith",
                "this field cannot be combined with ReplaceKeyPrefixWith",
            )


def _accept(document: Document, path: str) -> None:
    del document, path


def _rules(document: Document, key: str, count_max: int, path: str) -> list[Document]:
    rules: list[Document] = document[key]
    if not 1 <= len(rules) <= count_max:
        raise TopologyError(
            f"{path}.{key}",
            f"the configuration has {len(rules)} rules, but S3 allows 1 to {count_max}",
        )
    return rules


def _exactly_one(values: Document, keys: tuple[str, ...], path: str) -> str:
    given = [key for key in keys if key in values]
    if len(given) != 1:
        raise TopologyError(path, f"this entry needs exactly one of {', '.join(keys)}")
    return given[0]


def _check_range(values: Document, key: str, bounds: tuple[int, int | None], path: str) -> None:
    minimum, maximum = bounds
    value = values.get(key)
    if value is not None and (value < minimum or (maximum is not None and value > maximum)):
        limit = f"{minimum} or more" if maximum is None else f"{minimum} to {maximum}"
        raise TopologyError(f"{path}.{key}", f"the value must be {limit}, not {value}")


def _check_midnight(values: Document, path: str) -> None:
    if not values.get("Date", "T00:00:00Z").endswith("T00:00:00Z"):
        raise TopologyError(f"{path}.Date", "the date must be at midnight UTC")


def _check_storage_class(transition: Document, path: str) -> None:
    allowed = ("STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR")
    _read_choice(transition.get("StorageClass"), allowed, f"{path}.StorageClass")


_MAY_BE_EMPTY = frozenset({"policy", "tags", "lifecycle", "cors", "website", "public_access_block"})
_DOCUMENTS: Mapping[str, tuple[str, str, Callable[[Document, str], None]]] = {
    "acl": ("PutBucketAcl", "AccessControlPolicy", _check_acl),
    "object_lock": ("PutObjectLockConfiguration", "ObjectLockConfiguration", _check_object_lock),
    "encryption": (
        "PutBucketEncryption",
        "ServerSideEncryptionConfiguration",
        _check_encryption,
    ),
    "lifecycle": (
        "PutBucketLifecycleConfiguration",
        "LifecycleConfiguration",
        _check_lifecycle,
    ),
    "cors": ("PutBucketCors", "CORSConfiguration", _check_cors),
    "website": ("PutBucketWebsite", "WebsiteConfiguration", _check_website),
    "public_access_block": ("PutPublicAccessBlock", "PublicAccessBlockConfiguration", _accept),
}
