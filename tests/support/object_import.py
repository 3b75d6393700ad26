"""Builds the requests of an object import. A change is paired with the data that follows it."""

import hashlib
import json

from rucket.model.objects.imports import ImportedPart, PutVersion, encode_manifest

DATE_MS = 1_000_000_000_000
SOURCE = "https://old.example.com/data"


def md5(data):
    return hashlib.md5(data, usedforsecurity=False)


def version(key, version_id, data=b"data", **fields):
    usual = {"modified_ms": DATE_MS, "size_bytes": len(data), "etag": md5(data).hexdigest()}
    return PutVersion(key, version_id, **usual | fields), data


def marker(key, version_id, **fields):
    return version(key, version_id, b"", etag="", is_delete_marker=True, **fields)


def multipart(key, version_id, parts, **fields):
    digest = md5(b"".join(md5(each).digest() for each in parts)).hexdigest()
    sizes = tuple(ImportedPart(number, len(each)) for number, each in enumerate(parts, 1))
    usual = {"etag": f"{digest}-{len(parts)}", "parts": sizes}
    return version(key, version_id, b"".join(parts), **usual | fields)


def changes_body(*changes):
    pairs = [each if isinstance(each, tuple) else (each, b"") for each in changes]
    return encode_manifest([change for change, _ in pairs]) + b"".join(data for _, data in pairs)


def control_body(action, pass_id="", source=SOURCE):
    return json.dumps({"action": action, "pass_id": pass_id, "source": source}).encode()
