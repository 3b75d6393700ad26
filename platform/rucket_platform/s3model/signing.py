"""The released names of `rucket_platform.clients.signing`."""

from rucket_platform.clients.signing import (
    EXTRA_HEADERS,
    EXTRAS,
    IMPORTS,
    WAYS,
    Signer,
    as_form,
    in_chunks,
    in_header,
    prepare,
    presigned,
    streamed,
    unsigned_payload,
    with_signed_trailer,
    with_trailer,
)

__all__ = [
    "EXTRAS",
    "EXTRA_HEADERS",
    "IMPORTS",
    "WAYS",
    "Signer",
    "as_form",
    "in_chunks",
    "in_header",
    "prepare",
    "presigned",
    "streamed",
    "unsigned_payload",
    "with_signed_trailer",
    "with_trailer",
]
