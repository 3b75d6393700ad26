"""Validates website configurations by the same rules as S3.

Source: S3 API Reference, "PutBucketWebsite", and S3 User Guide, "Configure redirection rules to use
advanced conditional redirects".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.configurations import Redirect, RoutingCondition
from rucket.model.errors import InvalidArgument, InvalidRequest, MalformedXML

if TYPE_CHECKING:
    from rucket.model.configurations import RoutingRule, WebsiteConfiguration
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

ROUTING_RULES_MAX = 50
_PROTOCOLS = (None, "http", "https")
_REDIRECT_CODES = range(301, 400)
_ERROR_CODES = range(400, 600)
_HOST = re.compile("[!-~]+")  # copied into a header, and may include a path


def check_website(
    website: WebsiteConfiguration, bucket: BucketInfo, context: ServiceContext
) -> WebsiteConfiguration:
    """Requires either a redirect for all requests, or an index document with optional rules."""
    del bucket, context
    redirect_all = website.redirect_all_requests_to
    if redirect_all is not None:
        if website.index_document or website.error_document or website.routing_rules:
            raise InvalidArgument(
                "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.",
                ArgumentName="RedirectAllRequestsTo",
                ArgumentValue="not null",
            )
        _check_destination(redirect_all.host_name, redirect_all.protocol)
        return website
    if website.index_document is None:
        raise InvalidArgument(
            "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty",
            ArgumentName="IndexDocument",
            ArgumentValue="null",
        )
    suffix = website.index_document.suffix
    if not suffix or "/" in suffix:
        raise InvalidArgument(
            "The IndexDocument Suffix is not well formed",
            ArgumentName="IndexDocument",
            ArgumentValue=suffix,
        )
    if website.error_document is not None and not website.error_document.key:
        raise InvalidArgument(
            "The ErrorDocument Key is not well formed",
            ArgumentName="ErrorDocument",
            ArgumentValue="",
        )
    if website.routing_rules is not None:
        rules = website.routing_rules.routing_rule
        if not rules:
            raise MalformedXML
        if len(rules) > ROUTING_RULES_MAX:
            raise InvalidRequest(
                f"{len(rules)} routing rules provided, the number of routing rules in a website "
                f"configuration is limited to {ROUTING_RULES_MAX}."
            )
        for rule in rules:
            _check_rule(rule)
    return website


def _check_rule(rule: RoutingRule) -> None:
    redirect, condition = rule.redirect, rule.condition
    if condition == RoutingCondition():
        raise InvalidRequest(
            "Condition cannot be empty. To redirect all requests without a condition, the "
            "condition element shouldn't be present."
        )
    if redirect == Redirect():
        raise MalformedXML
    if redirect.replace_key_with is not None and redirect.replace_key_prefix_with is not None:
        raise InvalidRequest("You can only define ReplaceKeyPrefix or ReplaceKey but not both.")
    _check_destination(redirect.host_name, redirect.protocol)
    status = redirect.http_redirect_code
    if status is not None and status not in _REDIRECT_CODES:
        raise InvalidRequest(
            f"The provided HTTP redirect code ({status}) is not valid. Valid codes are 3XX except "
            "300."
        )
    error = None if condition is None else condition.http_error_code_returned_equals
    if error is not None and error not in _ERROR_CODES:
        raise InvalidRequest(
            f"The provided HTTP error code ({error}) is not valid. Valid codes are 4XX or 5XX."
        )


def _check_destination(host: str | None, protocol: str | None) -> None:
    if protocol not in _PROTOCOLS:
        raise InvalidRequest(
            "Invalid protocol, protocol can be http or https. If not defined the protocol will "
            "be selected automatically."
        )
    if host is not None and _HOST.fullmatch(host) is None:
        raise InvalidRequest("The HostName must be a host name without whitespace.")
