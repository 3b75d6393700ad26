"""Validates website configurations by the same rules as S3.

Source: S3 API Reference, "PutBucketWebsite", and S3 User Guide, "Configure redirection rules to use
advanced conditional redirects".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import Redirect, RoutingCondition
from rucket.model.errors import InvalidArgument, InvalidRequest, MalformedXML
from rucket.model.invalid_field import InvalidField, within

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import RoutingRule, WebsiteConfiguration

ROUTING_RULES_MAX = 50
_PROTOCOLS = (None, "http", "https")
_REDIRECT_CODES = range(301, 400)
_ERROR_CODES = range(400, 600)
_HOST = re.compile("[!-~]+")  # copied into a header, and may include a path


def check_website_rules(website: WebsiteConfiguration) -> WebsiteConfiguration:
    """Requires either a redirect for all requests, or an index document with optional rules."""
    redirect_all = website.redirect_all_requests_to
    if redirect_all is not None:
        if website.index_document or website.error_document or website.routing_rules:
            raise InvalidArgument(
                "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.",
                ArgumentName="RedirectAllRequestsTo",
                ArgumentValue="not null",
            ) from InvalidField(
                "RedirectAllRequestsTo", "this field cannot be combined with other website settings"
            )
        _check_destination(redirect_all.host_name, redirect_all.protocol)
        return website
    if website.index_document is None:
        raise InvalidArgument(
            "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty",
            ArgumentName="IndexDocument",
            ArgumentValue="null",
        ) from InvalidField("IndexDocument.Suffix", "the value must be a name such as index.html")
    suffix = website.index_document.suffix
    if not suffix or "/" in suffix:
        raise InvalidArgument(
            "The IndexDocument Suffix is not well formed",
            ArgumentName="IndexDocument",
            ArgumentValue=suffix,
        ) from InvalidField("IndexDocument.Suffix", "the value must be a name such as index.html")
    if website.error_document is not None and not website.error_document.key:
        raise InvalidArgument(
            "The ErrorDocument Key is not well formed",
            ArgumentName="ErrorDocument",
            ArgumentValue="",
        ) from InvalidField("ErrorDocument.Key", "the value must not be empty")
    if website.routing_rules is not None:
        rules = website.routing_rules.routing_rule
        if not rules:
            raise MalformedXML from InvalidField(
                "RoutingRules", f"S3 allows 1 to {ROUTING_RULES_MAX} rules"
            )
        if len(rules) > ROUTING_RULES_MAX:
            raise InvalidRequest(
                f"{len(rules)} routing rules provided, the number of routing rules in a website "
                f"configuration is limited to {ROUTING_RULES_MAX}."
            ) from InvalidField("RoutingRules", f"S3 allows 1 to {ROUTING_RULES_MAX} rules")
        for position, rule in enumerate(rules):
            with within(f"RoutingRules[{position}]"):
                _check_rule(rule)
    return website


def _check_rule(rule: RoutingRule) -> None:
    redirect, condition = rule.redirect, rule.condition
    if condition == RoutingCondition():
        raise InvalidRequest(
            "Condition cannot be empty. To redirect all requests without a condition, the "
            "condition element shouldn't be present."
        ) from InvalidField("Condition", "the value must not be empty")
    if redirect == Redirect():
        raise MalformedXML from InvalidField("Redirect", "the value must not be empty")
    if redirect.replace_key_with is not None and redirect.replace_key_prefix_with is not None:
        raise InvalidRequest(
            "You can only define ReplaceKeyPrefix or ReplaceKey but not both."
        ) from InvalidField(
            "Redirect.ReplaceKeyWith", "this field cannot be combined with ReplaceKeyPrefixWith"
        )
    _check_destination(redirect.host_name, redirect.protocol)
    status = redirect.http_redirect_code
    if status is not None and status not in _REDIRECT_CODES:
        raise InvalidRequest(
            f"The provided HTTP redirect code ({status}) is not valid. Valid codes are 3XX except "
            "300."
        ) from InvalidField(
            "Redirect.HttpRedirectCode", f"the value must be 301 to 399, not {status}"
        )
    error = None if condition is None else condition.http_error_code_returned_equals
    if error is not None and error not in _ERROR_CODES:
        raise InvalidRequest(
            f"The provided HTTP error code ({error}) is not valid. Valid codes are 4XX or 5XX."
        ) from InvalidField(
            "Condition.HttpErrorCodeReturnedEquals", f"the value must be 400 to 599, not {error}"
        )


def _check_destination(host: str | None, protocol: str | None) -> None:
    if protocol not in _PROTOCOLS:
        raise InvalidRequest(
            "Invalid protocol, protocol can be http or https. If not defined the protocol will "
            "be selected automatically."
        )
    if host is not None and _HOST.fullmatch(host) is None:
        raise InvalidRequest("The HostName must be a host name without whitespace.")
