"""Applies the routing rules of a website configuration.

::

    KeyPrefixEquals docs/   ReplaceKeyPrefixWith documents/     /docs/a ──> /documents/a
    KeyPrefixEquals docs/   ReplaceKeyWith moved.html           /docs/a ──> /moved.html
    HttpErrorCodeReturnedEquals 404   HostName example.org      /nothing ──> //example.org/nothing

The part of the URL that comes from the visitor is percent-encoded. In the part that comes from the
rule, all valid URL characters are left unencoded, because many sites replace a prefix with ``#!/``
or ``?key=``. Source: S3 User Guide, "Configure redirection rules to use advanced conditional
redirects", and RFC 3986 §2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from rucket.wire.http.percent_encoding import uri_encode

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import RoutingRule, WebsiteConfiguration

_URL_SAFE_CHARACTERS = "!#$%&'()*+,/:;=?@[]~"


def find_rule(website: WebsiteConfiguration, key: str, error: int | None) -> RoutingRule | None:
    """Returns the first rule that matches a request.

    Args:
        error: the HTTP status of the error. None before the object is looked up, in which case
            rules with an error condition do not match.
    """
    for rule in () if website.routing_rules is None else website.routing_rules.routing_rule:
        condition = rule.condition
        if condition is None:
            prefix, status = "", None
        else:
            prefix = condition.key_prefix_equals or ""
            status = condition.http_error_code_returned_equals
        if status == error and key.startswith(prefix):
            return rule
    return None


def redirected_path(rule: RoutingRule, key: str) -> str:
    """Returns the percent-encoded path to which a rule redirects `key`."""
    redirect, condition = rule.redirect, rule.condition
    if redirect.replace_key_with is not None:
        return f"/{quote_url(redirect.replace_key_with)}"
    if redirect.replace_key_prefix_with is not None:
        prefix = "" if condition is None else condition.key_prefix_equals or ""
        rest = uri_encode(key[len(prefix) :].encode(), keep_slash=True)
        return f"/{quote_url(redirect.replace_key_prefix_with)}{rest}"
    return path_of(key)


def path_of(key: str) -> str:
    """Returns an object's website path. A leading slash in the key is encoded, because ``//`` would
    start a host name.
    """
    path = uri_encode(key.encode(), keep_slash=True)
    return f"/%2F{path[1:]}" if path[:1] == "/" else f"/{path}"


def quote_url(text: str) -> str:
    """Percent-encodes only the characters that are not allowed anywhere in a URL."""
    return quote(text, safe=_URL_SAFE_CHARACTERS, errors="replace")
