"""The model of authentication, which applies to every operation."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket

_MISMATCH = (403, "SignatureDoesNotMatch")
# The rule, status and error codes for each flaw that `signing` can put into a request.
FLAWS: dict[str, tuple[str, tuple[int | tuple[int, ...], *tuple[str, ...]]]] = {
    "anonymous": ("anonymous", (403, "AccessDenied")),
    "wrong-secret": ("wrong-secret", _MISMATCH),
    "unknown-key": ("unknown-key", (403, "InvalidAccessKeyId")),
    "short-signature": ("wrong-secret", ((400, 403),)),
    "version-2": ("wrong-secret", ((400, 403),)),
    "expired": ("clock-skew", (403, "RequestTimeTooSkewed")),
    "future": ("clock-skew", (403, "RequestTimeTooSkewed")),
    "long-lived": ("expiry-limit", ((400, 403),)),
    "other-method": ("altered-request", _MISMATCH),
    "other-key": ("altered-request", _MISMATCH),
    "other-host": ("altered-request", _MISMATCH),
    "other-query": ("altered-request", _MISMATCH),
    "added-query": ("altered-request", _MISMATCH),
    "other-header": ("altered-request", _MISMATCH),
    "unsigned-header": ("unsigned-header", ((400, 403),)),
    "other-body": ("altered-body", ((400, 403),)),
    "short-stream": ("incomplete-body", ((400, 403),)),
    "cut-off": ("incomplete-body", (400,)),
    "wrong-md5": ("content-md5", (400, "BadDigest", "InvalidDigest")),
    "too-large": ("form-policy", (400, "EntityTooLarge")),
    "too-small": ("form-policy", (400, "EntityTooSmall")),
    "other-prefix": ("form-policy", (403, "AccessDenied")),
    "other-bucket": ("form-policy", (403, "AccessDenied")),
}


def check(bucket: Bucket, exchange: Exchange) -> None:
    """Add the reason to refuse a request whose signature or framing has a flaw."""
    call = exchange.call
    if call.flaw not in FLAWS or (call.caller and bucket.is_protected):
        return
    rule, refusal = FLAWS[call.flaw]
    if call.via in {"presigned", "form"} and rule == "clock-skew":
        rule = "expiry" if call.flaw == "expired" else "future-date"
        refusal = (403, "AccessDenied", "RequestTimeTooSkewed")
    elif call.via == "form" and call.flaw in {"other-key", "other-header", "unsigned-header"}:
        rule, refusal = "form-policy", (403, "AccessDenied")
    if call.flaw == "anonymous" and call.is_read and not bucket.is_own:
        # The owner may have published the bucket on purpose.
        exchange.may_refuse(*refusal)
        return
    exchange.must_refuse(rule, *refusal)
    exchange.is_unauthorized = refusal[0] == 403
