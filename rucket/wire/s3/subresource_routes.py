"""The GET, PUT and DELETE routes for each bucket configuration subresource.

For an unsupported kind, GET responds as if the bucket had no such configuration, and PUT returns
NotImplemented unless it would change nothing. A subresource with the suffix ``&id`` handles
requests for a specific configuration ID. Source: S3 API Reference, the section on each operation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.model import errors
from rucket.model.buckets import configurations as kinds
from rucket.model.buckets.replication import REPLICATION
from rucket.wire.s3.operations.bucket_configurations import (
    BucketDocument,
    FixedDocument,
    absent_configuration,
    delete_configuration,
)
from rucket.wire.s3.operations.bucket_encryption import (
    delete_bucket_encryption,
    get_bucket_encryption,
    put_bucket_encryption,
)
from rucket.wire.s3.operations.bucket_lifecycle import get_bucket_lifecycle, put_bucket_lifecycle
from rucket.wire.s3.operations.bucket_notification import (
    get_bucket_notification,
    list_notification_targets,
    put_bucket_notification,
)
from rucket.wire.s3.operations.bucket_policy import (
    delete_bucket_policy,
    get_bucket_policy,
    get_bucket_policy_status,
    put_bucket_policy,
)
from rucket.wire.s3.operations.bucket_replication import (
    get_bucket_replication,
    put_bucket_replication,
)
from rucket.wire.s3.operations.bucket_tagging import (
    delete_bucket_tagging,
    get_bucket_abac,
    get_bucket_tagging,
    put_bucket_abac,
    put_bucket_tagging,
)
from rucket.wire.s3.operations.bucket_versioning import get_bucket_versioning, put_bucket_versioning
from rucket.wire.s3.protocol.operation import Route
from rucket.wire.s3.validation import configuration_checks as checks
from rucket.wire.s3.validation.log_permissions import authorize_logging

if TYPE_CHECKING:
    from rucket.wire.xml.reader import Element

_UNSUPPORTED_BY_ID = {
    "analytics": ("BucketAnalytics", "ListBucketAnalyticsConfigurationResult"),
    "intelligent-tiering": (
        "BucketIntelligentTiering",
        "ListBucketIntelligentTieringConfigurationsOutput",
    ),
    "inventory": ("BucketInventory", "ListInventoryConfigurationsResult"),
    "metrics": ("BucketMetrics", "ListMetricsConfigurationsResult"),
}
"""The unsupported configuration types that S3 stores by ID. Each entry gives the operation name and
the root element of the list response.
"""
_NOT_TRUNCATED = "<IsTruncated>false</IsTruncated>"


def _is_paid_by_owner(document: Element) -> bool:
    payer = document.required_text("Payer")
    if payer not in ("BucketOwner", "Requester"):
        raise errors.MalformedXML
    return payer == "BucketOwner"


def _is_not_accelerated(document: Element) -> bool:
    status = document.required_text("Status")
    if status not in ("Enabled", "Suspended"):
        raise errors.MalformedXML
    return status == "Suspended"


_DOCUMENTS: dict[str, BucketDocument[Any] | FixedDocument] = {
    "accelerate": FixedDocument(
        operation="BucketAccelerateConfiguration",
        root="AccelerateConfiguration",
        matches=_is_not_accelerated,
    ),
    "cors": BucketDocument(
        operation="BucketCors",
        name=kinds.CORS,
        kind=kinds.CorsConfiguration,
        root="CORSConfiguration",
        check=checks.check_cors,
        not_found_error=errors.NoSuchCORSConfiguration,
    ),
    "logging": BucketDocument(
        operation="BucketLogging",
        name=kinds.LOGGING,
        kind=kinds.BucketLoggingStatus,
        root="BucketLoggingStatus",
        check=checks.check_logging,
        authorize=authorize_logging,
    ),
    "object-lock": BucketDocument(
        operation="ObjectLockConfiguration",
        name=kinds.OBJECT_LOCK,
        kind=kinds.RequestedObjectLock,
        root="ObjectLockConfiguration",
        check=checks.check_object_lock,
        not_found_error=errors.ObjectLockConfigurationNotFoundError,
        stored_kind=kinds.ObjectLockConfiguration,
    ),
    "ownershipControls": BucketDocument(
        operation="BucketOwnershipControls",
        name=kinds.OWNERSHIP,
        kind=kinds.OwnershipControls,
        root="OwnershipControls",
        check=checks.check_ownership,
        not_found_error=errors.OwnershipControlsNotFoundError,
    ),
    "publicAccessBlock": BucketDocument(
        operation="PublicAccessBlock",
        name=kinds.PUBLIC_ACCESS_BLOCK,
        kind=kinds.PublicAccessBlock,
        root="PublicAccessBlockConfiguration",
        check=lambda block, *_: block,
        not_found_error=errors.NoSuchPublicAccessBlockConfiguration,
    ),
    "requestPayment": FixedDocument(
        operation="BucketRequestPayment",
        root="RequestPaymentConfiguration",
        matches=_is_paid_by_owner,
        content="<Payer>BucketOwner</Payer>",
    ),
    "website": BucketDocument(
        operation="BucketWebsite",
        name=kinds.WEBSITE,
        kind=kinds.WebsiteConfiguration,
        root="WebsiteConfiguration",
        check=checks.check_website,
        not_found_error=errors.NoSuchWebsiteConfiguration,
    ),
}

READ_ROUTES = {
    **{name: Route(f"Get{each.operation}", each.get) for name, each in _DOCUMENTS.items()},
    "abac": Route("GetBucketAbac", get_bucket_abac),
    "tagging": Route("GetBucketTagging", get_bucket_tagging),
    "encryption": Route("GetBucketEncryption", get_bucket_encryption),
    "lifecycle": Route("GetBucketLifecycleConfiguration", get_bucket_lifecycle),
    "notification": Route("GetBucketNotificationConfiguration", get_bucket_notification),
    "notification-targets": Route("ListNotificationTargets", list_notification_targets),
    "policy": Route("GetBucketPolicy", get_bucket_policy),
    "policyStatus": Route("GetBucketPolicyStatus", get_bucket_policy_status),
    "replication": Route("GetBucketReplication", get_bucket_replication),
    "versioning": Route("GetBucketVersioning", get_bucket_versioning),
    **{
        subresource: Route(
            f"List{name}Configurations",
            FixedDocument(
                name, root, content=_NOT_TRUNCATED, get_operation=f"List{name}Configurations"
            ).get,
        )
        for subresource, (name, root) in _UNSUPPORTED_BY_ID.items()
    },
    **{
        f"{subresource}&id": Route(
            f"Get{name}Configuration",
            absent_configuration(f"Get{name}Configuration", errors.NoSuchConfiguration),
        )
        for subresource, (name, _) in _UNSUPPORTED_BY_ID.items()
    },
}
"""The GET route for each subresource."""

WRITE_ROUTES = {
    **{name: Route(f"Put{each.operation}", each.put) for name, each in _DOCUMENTS.items()},
    "abac": Route("PutBucketAbac", put_bucket_abac),
    "tagging": Route("PutBucketTagging", put_bucket_tagging),
    "encryption": Route("PutBucketEncryption", put_bucket_encryption),
    "lifecycle": Route("PutBucketLifecycleConfiguration", put_bucket_lifecycle),
    "notification": Route("PutBucketNotificationConfiguration", put_bucket_notification),
    "policy": Route("PutBucketPolicy", put_bucket_policy),
    "replication": Route("PutBucketReplication", put_bucket_replication),
    "versioning": Route("PutBucketVersioning", put_bucket_versioning),
}
"""The PUT route for each subresource."""

DELETE_ROUTES = (
    {
        f"{subresource}&id": Route(
            f"Delete{name}Configuration",
            absent_configuration(f"Delete{name}Configuration", errors.NoSuchConfiguration),
        )
        for subresource, (name, _) in _UNSUPPORTED_BY_ID.items()
    }
    | {
        "encryption": Route("DeleteBucketEncryption", delete_bucket_encryption),
        "policy": Route("DeleteBucketPolicy", delete_bucket_policy),
        "tagging": Route("DeleteBucketTagging", delete_bucket_tagging),
    }
    | {
        subresource: Route(f"Delete{operation}", delete_configuration(f"Delete{operation}", name))
        for subresource, operation, name in (
            ("cors", "BucketCors", kinds.CORS),
            ("lifecycle", "BucketLifecycle", kinds.LIFECYCLE),
            ("ownershipControls", "BucketOwnershipControls", kinds.OWNERSHIP),
            ("publicAccessBlock", "PublicAccessBlock", kinds.PUBLIC_ACCESS_BLOCK),
            ("replication", "BucketReplication", REPLICATION),
            ("website", "BucketWebsite", kinds.WEBSITE),
        )
    }
)
"""The DELETE route for each subresource."""
