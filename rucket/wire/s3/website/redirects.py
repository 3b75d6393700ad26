"""The redirects of a website, by the rules in its configuration.

::

    KeyPrefixEquals docs/   ReplaceKeyPrefixWith documents/     /docs/a ──> /documents/a
    KeyPrefixEquals docs/   ReplaceKeyWith moved.html           /docs/a ──> /moved.html
    HttpErrorCodeReturnedEquals 404   HostName example.org      /nothing ──> //example.org/nothing

The visitor's part is encoded; text of the configuration stays as it is wherever a URL may have it,
since many replace a prefix by ``#!/`` or ``?key=``. Source: S3 User Guide, "Configure redirection
rules to use advanced conditional redirects"; RFC 3986 §2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from rucket.wire.http.percent_encoding import uri_encode

if TYPE_CHECKING:
    from rucket.model.configurations import RoutingRule, WebsiteConfiguration

_IN_URLS = "!#$%&'()*+,/:;=?@[]~"


def find_rule(website: WebsiteConfiguration, key: str, error: int | None) -> RoutingRule | None:
    """The first rule that fits a request.

    Args:
        error: HTTP status of the error; None before the object has been looked for, when rules
            about errors don't count.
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
    """The path, percent-encoded, to which a rule redirects requests for `key`."""
    redirect, condition = rule.redirect, rule.condition
    if redirect.replace_key_with is not None:
        return f"/{url_text(redirect.replace_key_with)}"
    if redirect.replace_key_prefix_with is not None:
        prefix = "" if condition is None else condition.key_prefix_equals or ""
        rest = uri_encode(key[len(prefix) :].encode(), keep_slash=True)
        return f"/{url_text(redirect.replace_key_prefix_with)}{rest}"
    return path_of(key)


def path_of(key: str) -> str:
    """The path of an object on its website. A slash that the key begins with is encoded: two of
    them would begin the name of a host.
    """
    path = uri_encode(key.encode(), keep_slash=True)
    return f"/%2F{path[1:]}" if path[:1] == "/" else f"/{path}"


def url_text(text: str) -> str:
    """A text that is part of a URL already, with characters encoded that no URL can have."""
    return quote(text, safe=_IN_URLS, errors="replace")
