"""The model of Object Lock. The server's clock decides whether a retention has ended."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model import permissions, reads
from rucket_platform.s3model.model.state import Retention

if TYPE_CHECKING:
    from datetime import datetime

    from rucket_platform.s3model.model.exchange import Exchange, Path
    from rucket_platform.s3model.model.state import Bucket, Version

# AWS returns 403 for a locked version, but any refusal protects the data.
_REFUSED = (400, 403, 405, 409)
_SKEW = timedelta(seconds=3)
_DEFAULT_TOLERANCE = timedelta(minutes=10)
_PARAMETERS = frozenset(
    "ObjectLockMode ObjectLockRetainUntilDate ObjectLockLegalHoldStatus Retention LegalHold".split()
)


def _is_future(until: datetime, exchange: Exchange) -> bool | None:
    """Return whether a date was ahead during a request, or None if it was too close to tell."""
    response = exchange.response
    if response.server_time is None:
        return None
    if response.server_time + _SKEW < until:
        return True
    duration = timedelta(seconds=response.received_s - response.sent_s)
    return False if until < response.server_time - duration - _SKEW else None


def _guard(bucket: Bucket, exchange: Exchange, retention: Retention | None, rule: str = "") -> None:
    """Add the reason to refuse a request that would remove a version or weaken its retention."""
    if retention is None:
        return
    is_active = _is_future(retention.until, exchange)
    is_bypassed = retention.mode == "GOVERNANCE" and permissions.may_bypass(bucket, exchange)
    if is_active and is_bypassed is False:
        exchange.must_refuse(rule or f"{retention.mode.lower()}-retention", _REFUSED)
    elif is_active is not False and not is_bypassed:
        exchange.may_refuse(_REFUSED)


def check(bucket: Bucket, exchange: Exchange) -> None:
    """Add the reasons for which Object Lock refuses a request."""
    given, operation, has_lock = exchange.given, exchange.call.operation, bucket.settings.has_lock
    if not has_lock:
        if _PARAMETERS & given.keys():
            exchange.must_refuse("lock-required", _REFUSED)
        if "BypassGovernanceRetention" in given or operation.endswith(("Retention", "LegalHold")):
            exchange.may_refuse((400, 404))
        return
    if given.get("VersioningConfiguration", {}).get("Status") == "Suspended":
        exchange.must_refuse("lock-versioning", _REFUSED)
    if "Body" in given and "ContentMD5" not in given:
        exchange.may_refuse(400)  # AWS requires a digest for data that gets a retention.
    if ("ObjectLockMode" in given) != ("ObjectLockRetainUntilDate" in given):
        exchange.must_refuse("lock-parameters", 400)
    until = given.get("ObjectLockRetainUntilDate") or given.get("Retention", {}).get(
        "RetainUntilDate"
    )
    if until and not _is_future(until, exchange):
        exchange.may_refuse(400)
    is_removal = operation == "DeleteObject" and "VersionId" in given
    if is_removal and (version := bucket.find(given["Key"], given["VersionId"])):
        if version.protection.is_held:
            exchange.must_refuse("legal-hold", _REFUSED)
        _guard(bucket, exchange, version.protection.retention)
    if given.get("BypassGovernanceRetention") and not permissions.may_bypass(bucket, exchange):
        exchange.may_refuse(403)


def requested(bucket: Bucket, exchange: Exchange) -> Retention | None:
    """Return the retention of a new version, which a copy never inherits from its source."""
    given, now = exchange.given, exchange.response.server_time
    if not bucket.settings.has_lock:
        return None
    if "ObjectLockMode" in given and "ObjectLockRetainUntilDate" in given:
        return Retention(given["ObjectLockMode"], given["ObjectLockRetainUntilDate"])
    if (default := bucket.settings.default_retention) and now:
        return Retention(default["Mode"], now + timedelta(days=default["Days"]), is_default=True)
    return None


def _check_retention(exchange: Exchange, version: Version, mode: Path, date: Path) -> None:
    retention, writer = version.protection.retention, version.writer
    if retention is None:
        exchange.expect("lock-state", mode, None, "", subject=writer)
        return
    if not _is_future(retention.until, exchange) and not exchange.found(*mode):
        return
    rule, found = (
        "default-retention" if retention.is_default else "lock-state",
        exchange.found(*date),
    )
    is_near = retention.is_default and found and abs(found - retention.until) < _DEFAULT_TOLERANCE
    if exchange.expect(rule, mode, retention.mode, subject=writer) and not is_near:
        exchange.expect(rule, date, retention.until, subject=writer)


def check_headers(exchange: Exchange, version: Version) -> None:
    """Check the lock that GetObject or HeadObject reports."""
    _check_retention(exchange, version, ("ObjectLockMode",), ("ObjectLockRetainUntilDate",))
    allowed = ("ON",) if version.protection.is_held else (None, "OFF")
    exchange.expect("lock-state", "ObjectLockLegalHoldStatus", *allowed, subject=version.writer)


def _version(bucket: Bucket, exchange: Exchange) -> Version | None:
    given = exchange.given
    return reads.find_version(bucket, exchange, given["Key"], given.get("VersionId"))


def get_retention(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectRetention."""
    version = _version(bucket, exchange)
    retention = version.protection.retention if version else None
    if retention is None or not _is_future(retention.until, exchange):
        exchange.may_refuse((400, 404))
    if exchange.succeeded(200) and version:
        _check_retention(exchange, version, ("Retention", "Mode"), ("Retention", "RetainUntilDate"))


def put_retention(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObjectRetention. An empty retention removes the existing retention."""
    version, given = _version(bucket, exchange), exchange.given["Retention"]
    new = Retention(given["Mode"], given["RetainUntilDate"]) if given else None
    if old := version and version.protection.retention:
        if new is None or new.until < old.until:
            _guard(bucket, exchange, old, f"{old.mode.lower()}-shortening")
        elif (old.mode, new.mode) == ("COMPLIANCE", "GOVERNANCE"):
            _guard(bucket, exchange, old, "compliance-mode")
        elif old.mode != new.mode and not permissions.may_bypass(bucket, exchange):
            exchange.may_refuse(_REFUSED)
    if new is None:
        exchange.may_refuse(400)
    if exchange.succeeded(200, 204) and version and bucket.settings.has_lock:
        version.protection = replace(version.protection, retention=new)


def get_hold(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectLegalHold."""
    version = _version(bucket, exchange)
    is_held = version and version.protection.is_held
    if not is_held:
        exchange.may_refuse((400, 404))
    if exchange.succeeded(200) and version:
        allowed = ("ON",) if is_held else ("OFF", None)
        exchange.expect("lock-state", ("LegalHold", "Status"), *allowed, subject=version.writer)


def put_hold(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObjectLegalHold."""
    version, is_held = _version(bucket, exchange), exchange.given["LegalHold"]["Status"] == "ON"
    if exchange.succeeded(200, 204) and version and bucket.settings.has_lock:
        version.protection = replace(version.protection, is_held=is_held)


def get_configuration(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectLockConfiguration."""
    if not bucket.settings.has_lock:
        exchange.may_refuse(404)
    if exchange.succeeded(200):
        path, default = ("ObjectLockConfiguration",), bucket.settings.default_retention
        status = "Enabled" if bucket.settings.has_lock else None
        exchange.expect("lock-configuration", (*path, "ObjectLockEnabled"), status)
        for name in ("Mode", "Days"):
            field = (*path, "Rule", "DefaultRetention", name)
            exchange.expect("lock-configuration", field, default.get(name))


def put_configuration(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObjectLockConfiguration, which can never disable Object Lock."""
    given: dict[str, Any] = exchange.given["ObjectLockConfiguration"]
    if bucket.versioning != "Enabled":
        exchange.must_refuse("lock-versioning", _REFUSED)
    if given.get("ObjectLockEnabled") != "Enabled":
        exchange.must_refuse("lock-configuration", _REFUSED)
    if exchange.succeeded(200, 204):
        bucket.settings.has_lock = True
        bucket.settings.default_retention = given.get("Rule", {}).get("DefaultRetention", {})
