"""Routing rules of websites: read, checked, applied. Source: S3 API Reference, "PutBucketWebsite";
S3 User Guide, "Configure redirection rules to use advanced conditional redirects".
"""

import re
from contextlib import suppress
from urllib.parse import unquote
from xml.sax.saxutils import escape

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.buckets.configurations import (
    IndexDocument,
    Redirect,
    RoutingCondition,
    RoutingRule,
    RoutingRules,
    WebsiteConfiguration,
)
from rucket.model.errors import InvalidRequest, MalformedXML, S3Error
from rucket.wire.s3.validation.configuration_checks import check_website
from rucket.wire.s3.website.redirects import find_rule, path_of, redirected_path
from rucket.wire.xml.configurations import read_configuration, write_configuration

ROOT = "WebsiteConfiguration"
TEXT = st.text(st.characters(codec="utf-8", exclude_categories=["C"]), max_size=4)
CONDITIONS = st.builds(
    RoutingCondition,
    http_error_code_returned_equals=st.none() | st.integers(399, 600),
    key_prefix_equals=st.none() | TEXT,
)
REDIRECTS = st.builds(
    Redirect,
    host_name=st.none() | TEXT,
    http_redirect_code=st.none() | st.integers(299, 400),
    protocol=st.sampled_from([None, "http", "https", "ftp"]),
    replace_key_prefix_with=st.none() | TEXT,
    replace_key_with=st.none() | TEXT,
)
RULES = st.builds(RoutingRule, condition=st.none() | CONDITIONS, redirect=REDIRECTS)
ELEMENTS = st.sampled_from(
    """
    IndexDocument Suffix ErrorDocument Key RedirectAllRequestsTo HostName Protocol RoutingRules
    RoutingRule Condition KeyPrefixEquals HttpErrorCodeReturnedEquals Redirect HttpRedirectCode
    ReplaceKeyWith ReplaceKeyPrefixWith Other
    """.split()
)
CONTENTS = st.recursive(
    TEXT.map(escape) | st.sampled_from(["404", "301", "http", "index.html"]),
    lambda inner: st.lists(st.tuples(ELEMENTS, inner), max_size=4).map(
        lambda children: "".join(f"<{name}>{content}</{name}>" for name, content in children)
    ),
)


def website(*rules):
    """A website with rules."""
    return WebsiteConfiguration(
        index_document=IndexDocument(suffix="index.html"),
        routing_rules=RoutingRules(routing_rule=rules),
    )


def rule(prefix=None, error=None, **redirect):
    """A rule for some keys, some errors, or everything."""
    condition = None
    if prefix is not None or error is not None:
        condition = RoutingCondition(
            key_prefix_equals=prefix, http_error_code_returned_equals=error
        )
    return RoutingRule(condition=condition, redirect=Redirect(**redirect))


@pytest.mark.thorough
@given(st.lists(RULES, min_size=1, max_size=3), TEXT, st.none() | st.integers(400, 599))
def test_rules_are_read_as_they_were_sent_and_lead_to_addresses(rules, rest, error):
    """Whatever texts they have: no header that one of them gives can end before its end."""
    sent = website(*rules)
    read = read_configuration(write_configuration(sent, ROOT), ROOT, WebsiteConfiguration)
    assert read == sent
    with suppress(InvalidRequest, MalformedXML):
        check_website(read, None, None)
        for each in rules:
            key = ((each.condition and each.condition.key_prefix_equals) or "") + rest
            found = find_rule(read, key, error)
            if found is not None:
                assert re.fullmatch("/[!-~]*", redirected_path(found, key))
                assert re.fullmatch("[!-~]+", found.redirect.host_name or "localhost")


@pytest.mark.thorough
@given(CONTENTS)
def test_whatever_is_sent_is_taken_or_refused(content):
    """Elements anywhere, with any texts: an S3 error is the worst that comes of it."""
    with suppress(S3Error):
        read = read_configuration(
            f"<{ROOT}>{content}</{ROOT}>".encode(), ROOT, WebsiteConfiguration
        )
        taken = check_website(read, None, None)
        assert taken.index_document or taken.redirect_all_requests_to


@pytest.mark.parametrize(
    ("each", "key", "path"),
    [
        (rule("docs/", replace_key_prefix_with="documents/"), "docs/a b", "/documents/a%20b"),
        (rule("docs/", replace_key_prefix_with=""), "docs/a", "/a"),
        (rule(replace_key_prefix_with="#!/"), "a/b?c", "/#!/a/b%3Fc"),
        (rule("a", replace_key_with="b.html?of=a"), "a/b", "/b.html?of=a"),
        (rule("a", replace_key_with="b\r\nc d"), "a", "/b%0D%0Ac%20d"),
        (rule(host_name="example.org"), "a/é", "/a/%C3%A9"),
        (rule(host_name="example.org"), "", "/"),
    ],
)
def test_what_a_rule_makes_of_a_key(each, key, path):
    """What the visitor has sent is encoded, what the rule says stands as it is."""
    assert redirected_path(each, key) == path


def test_the_first_rule_that_fits_counts():
    """Those about errors once there is one, and no others then."""
    before, after = rule("a/", host_name="1"), rule("a/b", 404, host_name="2")
    for_all_errors = rule(error=404, host_name="3")
    site = website(after, for_all_errors, before)

    assert find_rule(site, "a/b", None) is before
    assert find_rule(site, "b", None) is None
    assert find_rule(site, "a/b", 404) is after
    assert find_rule(site, "a/c", 404) is for_all_errors
    assert find_rule(site, "a/b", 403) is None


@given(TEXT.map(lambda text: f"/{text}"))
def test_no_path_begins_with_a_host(key):
    """Browsers take two slashes for the beginning of one."""
    path = path_of(key)

    assert path[:2] != "//"
    assert unquote(path) == f"/{key}"
