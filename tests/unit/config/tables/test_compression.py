"""Which new objects are compressed, according to a bucket, the settings and MinIO's variables."""

import pytest

from rucket.config.from_minio.minio import MinioCommand, translate
from rucket.model.buckets.compression import (
    COMPRESSION,
    BucketCompression,
    DefaultCompression,
    should_compress,
)
from rucket.model.buckets.configurations import encode_configuration
from rucket.model.records import BucketInfo

_ON = {"MINIO_COMPRESSION_ENABLE": "on"}


@pytest.fixture
def translated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    root = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "minio123"}
    return lambda variables: translate(MinioCommand(["data"]), root | variables)


def _is_compressed(default, key="a", kind="", document=None, *, is_encrypted=False):
    documents = {} if document is None else {COMPRESSION: document}
    bucket = BucketInfo(1, "bucket", "owner", 1, "", configurations=documents)
    return should_compress(default, bucket, key, kind, is_encrypted=is_encrypted)


@pytest.mark.parametrize(
    ("variables", "key", "content_type", "expected"),
    [
        ({}, "a.log", "text/plain", False),
        ({"MINIO_COMPRESSION_EXTENSIONS": ".log"}, "a.log", "", False),
        (_ON, "A.LOG", "", True),
        (_ON, "a", "text/plain; charset=utf-8", True),
        (_ON, "a.parquet", "application/octet-stream", False),
        (_ON, "a.gz", "text/plain", False),
        (_ON, "a.log", "video/mp4", False),
        (_ON | {"MINIO_COMPRESSION_EXTENSIONS": "*"}, "a.parquet", "", True),
        (_ON | {"MINIO_COMPRESSION_EXTENSIONS": "*"}, "a.zip", "", False),
        (_ON | {"MINIO_COMPRESSION_EXTENSIONS": ".pdf"}, "a.log", "", False),
        (_ON | {"MINIO_COMPRESSION_MIME_TYPES": "image/*"}, "a", "image/bmp", True),
        (_ON | {"MINIO_COMPRESSION_MIME_TYPES": "a/[b]"}, "a", "a/b", False),
        ({"MINIO_COMPRESS": "true", "MINIO_COMPRESS_MIMETYPES": "a/b"}, "a", "a/b", True),
        ({"MINIO_COMPRESS_ENABLE": "on", "MINIO_COMPRESS_EXTENSIONS": ".x"}, "a.x", "", True),
        ({"MINIO_COMPRESSION_ENABLE": "off", "MINIO_COMPRESS": "on"}, "a.log", "", False),
    ],
)
def test_minios_variables_keep_their_meaning(translated, variables, key, content_type, expected):
    translation = translated(variables)

    default = translation.settings.storage.compression.default
    assert _is_compressed(default, key, content_type) == expected
    assert not _is_compressed(default, key, content_type, is_encrypted=True)


@pytest.mark.parametrize("prefix", ["MINIO_COMPRESSION", "MINIO_COMPRESS"])
def test_minio_can_allow_the_compression_of_encrypted_objects(translated, prefix):
    translation = translated(_ON | {f"{prefix}_ALLOW_ENCRYPTION": "on"})

    default = translation.settings.storage.compression.default
    assert _is_compressed(default, "a.log", is_encrypted=True)
    assert translation.warnings == ()


@pytest.mark.parametrize(
    ("name", "value"),
    [("MINIO_COMPRESSION_ENABLE", "maybe"), ("MINIO_COMPRESSION_EXTENSIONS", ".a,,.b")],
)
def test_an_invalid_variable_is_named_and_leaves_compression_off(translated, name, value):
    translation = translated(_ON | {name: value})

    assert name in translation.warnings[0]
    assert not translation.settings.storage.compression.enabled


def test_the_choice_of_a_bucket_replaces_the_default():
    off, on = DefaultCompression(), DefaultCompression(enabled=True, compress_encrypted=True)
    zstd = encode_configuration(BucketCompression("zstd"))
    encrypted = encode_configuration(BucketCompression("zstd", compress_encrypted=True))

    assert _is_compressed(off, document=zstd)
    assert _is_compressed(off, document=encrypted, is_encrypted=True)
    assert not _is_compressed(on, document=zstd, is_encrypted=True)
    assert not _is_compressed(on, document=encode_configuration(BucketCompression("none")))
    assert not _is_compressed(on, document=b"\x7f from a newer release")
