"""A stored translation keeps showing its source only while the translation stays the same."""

from rucket.service.minio.bucket_policy_translation import (
    normalize_bucket_policy,
    source_or_translation,
)

_SOURCE = (
    b'{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",'
    b'"Action":["s3:GetObject","s3:HeadBucket"],"Resource":"arn:aws:s3:::data/*"}]}'
)
_STORED = (
    b'{"Version":"2012-10-17","Id":"TranslatedFromMinio:' + _SOURCE.replace(b'"', b'\\"') + b'",'
    b'"Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:GetObject"],'
    b'"Resource":["arn:aws:s3:::data/*"]}]}'
)


def test_a_translated_policy_has_the_pinned_bytes_and_shows_its_source():
    assert normalize_bucket_policy(_SOURCE, "data", None) == _STORED
    assert source_or_translation(_STORED, "data", shows_source=True) == _SOURCE
