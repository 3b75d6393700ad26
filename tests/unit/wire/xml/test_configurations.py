"""Bucket configurations as XML."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.model.buckets import configurations
from rucket.model.buckets.configurations import (
    CorsConfiguration,
    CorsRule,
    LifecycleConfiguration,
    PublicAccessBlock,
    decode_configuration,
    encode_configuration,
)
from rucket.model.errors import MalformedXML
from rucket.wire.xml.configurations import read_configuration, write_configuration

_TEXT = st.text(st.characters(codec="utf-8", exclude_categories=["C"]), max_size=8)
_KINDS = [
    configurations.BucketLoggingStatus,
    configurations.CorsConfiguration,
    configurations.LifecycleConfiguration,
    configurations.ObjectLockConfiguration,
    configurations.OwnershipControls,
    configurations.PublicAccessBlock,
    configurations.Tagging,
    configurations.WebsiteConfiguration,
]


st.register_type_strategy(str, _TEXT)
st.register_type_strategy(int, st.integers(-(2**63), 2**63 - 1))


@pytest.mark.thorough
@settings(max_examples=40)
@given(st.sampled_from(_KINDS).flatmap(st.from_type))
def test_what_is_written_is_read_and_stored_as_it_was(configuration):
    """Every kind, with whatever texts XML can hold."""
    kind = type(configuration)

    assert (
        read_configuration(write_configuration(configuration, "Root"), "Root", kind)
        == configuration
    )
    assert decode_configuration(kind, encode_configuration(configuration)) == configuration


def test_elements_repeat_in_any_order():
    """As clients send them, with a namespace or without."""
    body = b"""<CORSConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
      <CORSRule><MaxAgeSeconds> 30 </MaxAgeSeconds><AllowedMethod>GET</AllowedMethod>
      <AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod></CORSRule>
    </CORSConfiguration>"""

    rule = CorsRule(allowed_method=("GET", "PUT"), allowed_origin=("*",), max_age_seconds=30)
    read = read_configuration(body, "CORSConfiguration", CorsConfiguration)
    assert read == CorsConfiguration(cors_rule=(rule,))


@pytest.mark.parametrize(
    ("body", "kind"),
    [
        (b"<Root><BlockPublicAcls>maybe</BlockPublicAcls></Root>", PublicAccessBlock),
        (b"<Root><BlockPublicAcls>true</BlockPublicAcls>" * 2 + b"</Root>", PublicAccessBlock),
        (b"<Root><BlockPublicAcls><a/></BlockPublicAcls></Root>", PublicAccessBlock),
        (b"<Root><Rule><Status>enabled</Status></Rule></Root>", LifecycleConfiguration),
        (b"<Root><Rule/></Root>", LifecycleConfiguration),
        (b"<Other/>", PublicAccessBlock),
        (b"", PublicAccessBlock),
    ],
)
def test_what_is_something_else_is_refused(body, kind):
    """A value that can't be, one too many, one that is missing."""
    with pytest.raises(MalformedXML):
        read_configuration(body, "Root", kind)
