"""Signs a request in every way that S3 accepts, correctly or with a flaw.

boto3 can neither sign chunks nor sign wrongly. Scripts therefore contain the source of the
functions that they need, so each function may use only the standard library and the functions that
`WAYS` lists with it. A request has a `method`, a `url`, `headers` and a `body`. The flaws are
those of `s3model.model.access.FLAWS`. The others are valid variants: "aged" is an old presigned URL
that has not expired, and "filename", "status-200" and "status-201" use optional features of forms.
The flaw "second" only selects the key of the second account.
"""

from __future__ import annotations

import base64
import functools
import hashlib
import hmac
import json
import zlib
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

IMPORTS = """import base64, functools, hashlib, hmac, json, zlib
from datetime import datetime, timedelta
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit"""


class Signer:
    """Signature Version 4 for one request."""

    def __init__(self, keys: Any, region: str, now: datetime, flaw: str) -> None:
        self.now, self.flaw, self.secret, self.token = now, flaw, keys.secret_key, keys.token
        self.second = now.replace(microsecond=0)
        self.access_key, self.region, self.hosted_bucket = keys.access_key, region, ""
        if flaw == "unknown-key":
            self.access_key, self.token = "AKIAIOSFODNN7EXAMPLE", None
        if flaw == "wrong-secret":
            self.secret = "wrong"
        self.start(0)

    def start(self, offset_s: int) -> None:
        """Date the request relative to the current time."""
        self.stamp = self.stamp_of(self.second, offset_s)
        self.scope = f"{self.stamp[:8]}/{self.region}/s3/aws4_request"

    @staticmethod
    @functools.lru_cache
    def stamp_of(second: datetime, offset_s: int) -> str:
        """Format a time, which takes longer than a signature."""
        return f"{second + timedelta(seconds=offset_s):%Y%m%dT%H%M%SZ}"

    def sign(self, text: str) -> str:
        """Return the signature of a string."""
        key = self.signing_key(self.secret, self.scope)
        signature = hmac.new(key, text.encode(), "sha256").hexdigest()
        return "" if self.flaw == "short-signature" else signature

    @staticmethod
    @functools.lru_cache
    def signing_key(secret: str, scope: str) -> bytes:
        """Return the key of a day, which takes more time to derive than a signature."""
        key = f"AWS4{secret}".encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        return key

    def sign_request(self, request: Any, names: list[str], payload: str) -> str:
        """Return the signature of a request, or of a request that differs by the flaw."""
        url, method = urlsplit(request.url), request.method
        pairs = sorted(parse_qsl(url.query, keep_blank_values=True)) if url.query else []
        if self.flaw == "other-method":
            method = "PUT" if method in {"GET", "HEAD"} else "GET"
        if self.flaw == "added-query":
            pairs = [pair for pair in pairs if pair[0].startswith("X-Amz-")]
        path = url.path + "x" * (self.flaw == "other-key")
        headers = {**request.headers}
        headers["host"] = "x" * (self.flaw == "other-host") + headers["host"]
        lines = [f"{name}:{' '.join(headers[name].split())}" for name in names]
        query = urlencode(pairs, quote_via=quote) if pairs else ""
        text = "\n".join([method, path, query, *lines, "", ";".join(names), payload])
        if self.flaw in {"other-header", "unsigned-header"}:
            request.headers["x-amz-meta-color"] = "altered"
        digest = hashlib.sha256(text.encode()).hexdigest()
        return self.sign(f"AWS4-HMAC-SHA256\n{self.stamp}\n{self.scope}\n{digest}")


def in_header(request: Any, signer: Signer, payload: str = "") -> str:
    """Sign with an Authorization header, and return the signature."""
    if signer.flaw == "anonymous":
        return ""
    signer.start({"expired": -3600, "future": 3600}.get(signer.flaw, 0))
    signed_body = request.body + b"x" * (signer.flaw == "other-body")
    payload = payload or hashlib.sha256(signed_body).hexdigest()
    request.headers.update({"x-amz-date": signer.stamp, "x-amz-content-sha256": payload})
    if signer.token:
        request.headers["x-amz-security-token"] = signer.token
    names = sorted(request.headers)
    signature = signer.sign_request(request, names, payload)
    request.headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={signer.access_key}/{signer.scope}, "
        f"SignedHeaders={';'.join(names)}, Signature={signature}"
    )
    if signer.flaw == "version-2":
        request.headers["authorization"] = f"AWS {signer.access_key}:{'A' * 27}="
        request.headers["x-amz-date"] = f"{signer.now:%a, %d %b %Y %T} GMT"
    return signature


def unsigned_payload(request: Any, signer: Signer) -> None:
    """Sign only the headers. With the flaw "cut-off", disconnect in the middle of the body."""
    in_header(request, signer, "UNSIGNED-PAYLOAD")

    def half(body: bytes) -> Iterator[bytes]:
        yield body[: len(body) // 2]
        raise ValueError("the upload was cut off on purpose")

    if signer.flaw == "cut-off":
        request.headers["content-length"] = str(len(request.body))
        request.body = half(request.body)


def presigned(request: Any, signer: Signer) -> None:
    """Sign in the query string."""
    periods_s = {"expired": (-40, 10), "future": (3600, 60), "aged": (-1200, 3600)}
    offset_s, expires_s = periods_s.get(signer.flaw, (0, 900))
    signer.start(offset_s)
    names = sorted(request.headers)
    query = {
        "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
        "X-Amz-Credential": f"{signer.access_key}/{signer.scope}",
        "X-Amz-Date": signer.stamp,
        "X-Amz-Expires": 700_000 if signer.flaw == "long-lived" else expires_s,
        "X-Amz-SignedHeaders": ";".join(names),
        **({"X-Amz-Security-Token": signer.token} if signer.token else {}),
    }
    if signer.flaw != "anonymous":
        request.url += "&?"["?" not in request.url] + urlencode(query, quote_via=quote)
        signature = signer.sign_request(request, names, "UNSIGNED-PAYLOAD")
        request.url += f"&X-Amz-Signature={signature}"
    if signer.flaw == "other-query":
        request.url = request.url.replace("X-Amz-Expires=900", "X-Amz-Expires=9000")


def in_chunks(request: Any, signer: Signer, *, is_signed: bool, has_trailer: bool) -> None:
    """Send the body with the encoding aws-chunked. A trailer carries the checksum."""
    headers, body, trailer = request.headers, request.body, ""
    if has_trailer:
        name = next((one for one in headers if "-checksum-" in one), "x-amz-checksum-crc32")
        value = headers.pop(name, base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode())
        headers["x-amz-trailer"], trailer = name, f"{name}:{value}"
    encodings = ("aws-chunked", headers.get("content-encoding"))
    headers["content-encoding"] = ",".join(filter(None, encodings))
    headers["x-amz-decoded-content-length"] = str(len(body) + (signer.flaw == "short-stream"))
    kind = "AWS4-HMAC-SHA256-PAYLOAD" if is_signed else "UNSIGNED-PAYLOAD"
    signature = in_header(request, signer, f"STREAMING-{kind}{'-TRAILER' * has_trailer}")

    def chain(label: str, *parts: bytes) -> str:
        digests = (hashlib.sha256(part).hexdigest() for part in parts)
        lines = [f"AWS4-HMAC-SHA256-{label}", signer.stamp, signer.scope, signature, *digests]
        return signer.sign("\n".join(lines))

    frames, starts = [], range(0, len(body), 65536)
    for start in (*starts, len(body)):
        chunk = body[start : start + 65536]
        signature = chain("PAYLOAD", b"", chunk) if is_signed else ""
        if signer.flaw == "other-body" and start in starts[-1:]:
            chunk = bytes([chunk[0] ^ 1]) + chunk[1:]
        line = f"{len(chunk):x}" + f";chunk-signature={signature}" * is_signed
        frames += [f"{line}\r\n".encode(), chunk, b"\r\n" if chunk else b""]
    end = f"{trailer}\r\n" * has_trailer
    if is_signed and has_trailer:
        end += "x-amz-trailer-signature:" + chain("TRAILER", f"{trailer}\n".encode()) + "\r\n"
    request.body = b"".join([*frames, f"{end}\r\n".encode()])


def streamed(request: Any, signer: Signer) -> None:
    """Send signed chunks, as the Java SDK and MinIO's clients do without TLS."""
    in_chunks(request, signer, is_signed=True, has_trailer=False)


def with_trailer(request: Any, signer: Signer) -> None:
    """Send unsigned chunks and a checksum, as most SDKs do over TLS."""
    in_chunks(request, signer, is_signed=False, has_trailer=True)


def with_signed_trailer(request: Any, signer: Signer) -> None:
    """Send signed chunks and a signed checksum."""
    in_chunks(request, signer, is_signed=True, has_trailer=True)


def as_form(request: Any, signer: Signer) -> None:
    """Turn PutObject into a browser's POST upload."""
    url, flaw, size = urlsplit(request.url), signer.flaw, len(request.body)
    _, bucket, key = (f"/{signer.hosted_bucket}" * bool(signer.hosted_bucket) + url.path).split(
        "/", 2
    )
    folder, slash, file_name = unquote(key).rpartition("/")
    fields = {"key": folder + slash + ("${filename}" if flaw == "filename" else file_name)}
    fields |= {"success_action_status": flaw[-3:]} if flaw.startswith("status") else {}
    for name, value in request.headers.items():
        if name == "x-amz-tagging":
            tags = (f"<Tag><Key>{k}</Key><Value>{v}</Value></Tag>" for k, v in parse_qsl(value))
            fields["tagging"] = f"<Tagging><TagSet>{''.join(tags)}</TagSet></Tagging>"
        elif name == "x-amz-acl":
            fields["acl"] = value
        elif name != "host":
            fields[name if name.startswith("x-") else name.title()] = value
    if flaw != "anonymous":
        fields["x-amz-algorithm"], fields["x-amz-date"] = "AWS4-HMAC-SHA256", signer.stamp
        fields["x-amz-credential"] = f"{signer.access_key}/{signer.scope}"
        fields |= {"x-amz-security-token": signer.token} if signer.token else {}
        allowed = {**fields, "bucket": bucket + "x" * (flaw == "other-bucket")}
        allowed["key"] += "x" * (flaw == "other-key")
        bound = size + (flaw == "too-small") - (flaw == "too-large")
        conditions: list[object] = [["content-length-range", bound, bound]]
        if flaw in {"filename", "other-prefix"}:
            del allowed["key"]
            conditions.append(["starts-with", "$key", folder + "x" * (flaw == "other-prefix")])
        end = signer.now + timedelta(seconds=-30 if flaw == "expired" else 900)
        conditions += [{name: value} for name, value in allowed.items()]
        policy = {"expiration": f"{end:%Y-%m-%dT%H:%M:%S}.000Z", "conditions": conditions}
        fields["policy"] = base64.b64encode(json.dumps(policy).encode()).decode()
        fields["x-amz-signature"] = signer.sign(fields["policy"])
        fields |= {"x-amz-meta-color": "altered"} if flaw.endswith("-header") else {}
    boundary = "form-boundary-7MA4YWxkTrZu0gW"
    start = f"--{boundary}\r\nContent-Disposition: form-data; name="
    text = "".join(f'{start}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
    text += f'{start}"file"; filename="{file_name if flaw == "filename" else "file"}"\r\n'
    text += "Content-Type: application/octet-stream\r\n\r\n"
    path = "" if signer.hosted_bucket else bucket
    request.method, request.url = "POST", f"{url.scheme}://{url.netloc}/{path}"
    request.body = text.encode() + request.body + f"\r\n--{boundary}--\r\n".encode()
    content_type = f"multipart/form-data; boundary={boundary}"
    request.headers = {"host": request.headers["host"], "content-type": content_type}


def prepare(
    request: Any, signer: Signer, way: Callable[[Any, Signer], object], **extras: str
) -> None:
    """Sign an unsigned request in place. `extras` has the parameters that boto3 does not know."""
    url = urlsplit(request.url)
    host = url.netloc.removesuffix(":443" if url.scheme == "https" else ":80")
    if (domain := extras.pop("VirtualHost", "")) and url.path != "/":
        # Only the Host header names the bucket, so no DNS record is needed.
        signer.hosted_bucket, _, path = url.path[1:].partition("/")
        port = f":{url.port}" * host.endswith(f":{url.port}")
        host = f"{signer.hosted_bucket}.{domain}{port}"
        request.url = url._replace(path=f"/{path}").geturl()
    request.headers = {"host": host} | {
        name.lower(): value.decode() if isinstance(value, bytes) else value
        for name, value in request.headers.items()
        if not name.lower().startswith(("user-agent", "expect", "content-length", "amz-sdk"))
    }
    stream = request.body
    request.body = stream.read() if hasattr(stream, "read") else stream or b""
    if hasattr(stream, "seek"):  # boto3 reads the same stream again for a retry.
        stream.seek(0)
    if signer.flaw == "wrong-md5":
        request.headers["content-md5"] = "A" * 22 + "=="
    if "RequestMethod" in extras:
        request.method = "OPTIONS"
    else:
        way(request, signer)
    request.headers.update({EXTRA_HEADERS[name]: value for name, value in extras.items()})
    if request.method in {"PUT", "POST"} and "content-length" not in request.headers:
        request.headers["content-length"] = str(len(request.body))
    request.body = request.body or None


EXTRA_HEADERS = {
    "Origin": "origin",
    "RequestMethod": "access-control-request-method",
    "RequestHeaders": "access-control-request-headers",
    "Referer": "referer",
    "UserAgent": "user-agent",
    "ForwardedFor": "x-forwarded-for",
}
EXTRAS = frozenset({"VirtualHost", *EXTRA_HEADERS})
# For each value of `Call.via`, the function that signs, followed by the functions that it calls.
WAYS: dict[str, tuple[Callable[..., object], ...]] = {
    "header": (in_header,),
    "unencoded": (in_header,),
    "unsigned-payload": (unsigned_payload, in_header),
    "presigned": (presigned,),
    "streamed": (streamed, in_chunks, in_header),
    "trailer": (with_trailer, in_chunks, in_header),
    "signed-trailer": (with_signed_trailer, in_chunks, in_header),
    "form": (as_form,),
}
