"""A hardened parser for XML request documents.

Request bodies are untrusted, so their size, depth and element count are limited. DTDs are rejected,
which leaves only the five predefined entities. A declared encoding is used only if the body is not
valid UTF-8. Namespaces are ignored, because clients omit them or use outdated values.

As in S3, unknown elements are skipped. Anything else unexpected is ``MalformedXML``. Source: S3 API
Reference, "DeleteObjects", "CompleteMultipartUpload", "CreateBucket", "PutBucketEncryption".
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NoReturn
from xml.parsers import expat

from rucket.model.errors import MalformedXML, MaxMessageLengthExceeded, OperationNotImplemented
from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.wire.http.headers import parse_number
from rucket.wire.http.timestamps import parse_http_date

DELETE_SIZE_BYTES_MAX = 8 * 1024 * 1024
COMPLETE_SIZE_BYTES_MAX = 8 * 1024 * 1024
CREATE_BUCKET_SIZE_BYTES_MAX = 64 * 1024
BUCKET_ENCRYPTION_SIZE_BYTES_MAX = 64 * 1024
DELETE_OBJECTS_MAX = 1000
PARTS_MAX = 10_000
_DEPTH_MAX = 16
_ELEMENTS_MAX = 100_000
_NAMESPACE_SEPARATOR = " "
_DEFAULT_ENCRYPTION = "ApplyServerSideEncryptionByDefault"
_DECLARED_ENCODING = re.compile(
    rb"""<\?xml\s[^>]{1,64}?\sencoding\s{0,8}=\s{0,8}["']([A-Za-z0-9-]{1,16})["']"""
)
_ENCODINGS = frozenset({b"iso-8859-1", b"iso-8859-15", b"windows-1252"})
"""The single-byte encodings that editors commonly use.

An XML declaration cannot select any other codec.
"""

_CHARACTER_SIZE_BYTES_MAX = 3  # the UTF-8 size of a character from those encodings

_CONTROL_CHARACTER = re.compile(
    rb"[\x01-\x08\x0b\x0c\x0e-\x1f]"
    rb"|&#(?:x0*([1-8bcefBCEF]|1[0-9a-fA-F])|0*([1-8]|1[124-9]|2[0-9]|3[01]));"
)
_FIRST_PLACEHOLDER = 0xFDD0  # the first of 32 noncharacters
_CHARACTERS = {_FIRST_PLACEHOLDER + code: code for code in range(32)}
_PLACEHOLDERS = frozenset(map(chr, _CHARACTERS))
_CHECKSUM = "Checksum"
_CHECKSUM_ELEMENTS = {f"{_CHECKSUM}{algorithm.value}": algorithm for algorithm in ChecksumAlgorithm}


@dataclass(frozen=True, slots=True)
class ObjectToDelete:
    """An entry of a DeleteObjects request, with its conditions.

    Args:
        key: the key, whose length has not been validated.
        version_id: None for the current version.
        etag: the required ETag, without quotes.
        size_bytes: the required size.
        last_modified_ms: the required modification time.
    """

    key: str
    version_id: str | None = None
    etag: str | None = None
    size_bytes: int | None = None
    last_modified_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """A DeleteObjects request: 1 to 1,000 objects."""

    objects: tuple[ObjectToDelete, ...]
    is_quiet: bool = False


@dataclass(frozen=True, slots=True)
class CompletedPart:
    """A part in a CompleteMultipartUpload request. The ETag is unquoted, and checksums are as
    sent.
    """

    part_number: int
    etag: str
    checksums: tuple[tuple[ChecksumAlgorithm, str], ...] = ()


@dataclass(frozen=True, slots=True)
class CompleteMultipartUpload:
    """A CompleteMultipartUpload request: 1 to 10,000 parts in the client's order."""

    parts: tuple[CompletedPart, ...]


@dataclass(frozen=True, slots=True)
class CreateBucketConfiguration:
    """A CreateBucket request. The location is None if unconstrained, and the tags are
    unvalidated.
    """

    location_constraint: str | None = None
    tags: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class ServerSideEncryptionConfiguration:
    """The single rule of a PutBucketEncryption request.

    Attributes:
        algorithm: the unvalidated algorithm. Empty if the rule has none.
        kms_key_id: the KMS key, or None.
        blocked: the unvalidated encryption types that the bucket rejects.
    """

    algorithm: str
    kms_key_id: str | None = None
    is_bucket_key_enabled: bool = False
    blocked: tuple[str, ...] = ()


def read_delete(body: bytes) -> Delete:
    """Parses a DeleteObjects request.

    Raises:
        MalformedXML: the document is invalid, or does not have 1 to 1,000 objects.
        MaxMessageLengthExceeded: the body is longer than ``DELETE_SIZE_BYTES_MAX``.
    """
    try:
        root = parse_document(body, "Delete", DELETE_SIZE_BYTES_MAX)
    except MalformedXML:
        root = _parse_with_control_characters(body)
    objects = root.children_named("Object")
    if not 1 <= len(objects) <= DELETE_OBJECTS_MAX:
        raise MalformedXML
    quiet = root.optional_text("Quiet")
    return Delete(
        tuple(_object_to_delete(element) for element in objects),
        is_quiet=quiet is not None and _boolean(quiet),
    )


def read_complete_multipart_upload(body: bytes) -> CompleteMultipartUpload:
    """Parses a CompleteMultipartUpload request.

    Raises:
        MalformedXML: the document is invalid, or does not have 1 to 10,000 parts.
        MaxMessageLengthExceeded: the body is longer than ``COMPLETE_SIZE_BYTES_MAX``.
    """
    root = parse_document(body, "CompleteMultipartUpload", COMPLETE_SIZE_BYTES_MAX)
    parts = root.children_named("Part")
    if not 1 <= len(parts) <= PARTS_MAX:
        raise MalformedXML
    return CompleteMultipartUpload(tuple(_completed_part(element) for element in parts))


def read_create_bucket_configuration(body: bytes) -> CreateBucketConfiguration:
    """Parses the body of a CreateBucket request, which may be empty.

    Raises:
        MalformedXML: the document is invalid.
        MaxMessageLengthExceeded: the body is longer than ``CREATE_BUCKET_SIZE_BYTES_MAX``.
        OperationNotImplemented: the request is for a directory bucket.
    """
    if not body.strip():
        return CreateBucketConfiguration()
    root = parse_document(body, "CreateBucketConfiguration", CREATE_BUCKET_SIZE_BYTES_MAX)
    for element in root.children:
        if element.name in ("Bucket", "Location") and element.children:
            raise OperationNotImplemented(
                f"Rucket does not support directory buckets. Remove the element {element.name} "
                "to create a general purpose bucket.",
                ResourceType=element.name,
            )
    location = root.optional_text("LocationConstraint")
    tags = [tag for element in root.children_named("Tags") for tag in element.children_named("Tag")]
    return CreateBucketConfiguration(
        None if location is None else location.strip() or None,
        tuple((tag.required_text("Key"), tag.optional_text("Value") or "") for tag in tags),
    )


def read_server_side_encryption_configuration(body: bytes) -> ServerSideEncryptionConfiguration:
    """Parses a PutBucketEncryption request.

    Raises:
        MalformedXML: the document is invalid, or does not have exactly one rule with an algorithm
            or blocked types.
        MaxMessageLengthExceeded: the body is longer than ``BUCKET_ENCRYPTION_SIZE_BYTES_MAX``.
    """
    root = parse_document(
        body, "ServerSideEncryptionConfiguration", BUCKET_ENCRYPTION_SIZE_BYTES_MAX
    )
    rule = root.only_child("Rule")
    is_bucket_key_enabled = rule.optional_text("BucketKeyEnabled")
    blocked = tuple(
        kind.text.strip()
        for element in rule.children_named("BlockedEncryptionTypes")
        for kind in element.children_named("EncryptionType")
    )
    algorithm, kms_key_id = "", None
    if not blocked or rule.children_named(_DEFAULT_ENCRYPTION):
        default = rule.only_child(_DEFAULT_ENCRYPTION)
        algorithm = default.required_text("SSEAlgorithm")
        kms_key_id = default.optional_text("KMSMasterKeyID") or None
    return ServerSideEncryptionConfiguration(
        algorithm,
        kms_key_id,
        is_bucket_key_enabled is not None and _boolean(is_bucket_key_enabled),
        blocked,
    )


@dataclass(slots=True)
class Element:
    """A parsed XML element, which has either text or children."""

    name: str
    text: str = ""
    children: list[Element] = field(default_factory=list)

    def children_named(self, name: str) -> list[Element]:
        """Returns the children with this name, in order. Rejects mixed content."""
        if self.text.strip():
            raise MalformedXML
        return [child for child in self.children if child.name == name]

    def only_child(self, name: str) -> Element:
        """Returns the child with this name, which must occur exactly once."""
        found = self.children_named(name)
        if len(found) != 1:
            raise MalformedXML
        return found[0]

    def optional_text(self, name: str) -> str | None:
        """Returns the text of the only child with this name, or None if there is no such child."""
        found = self.children_named(name)
        if not found:
            return None
        if len(found) > 1 or found[0].children:
            raise MalformedXML
        return found[0].text

    def required_text(self, name: str) -> str:
        """Returns the text of the only child with this name. The text must not be empty."""
        text = self.optional_text(name)
        if not text:
            raise MalformedXML
        return text


class _TreeBuilder:
    """Builds an element tree from expat events and enforces the limits."""

    def __init__(self) -> None:
        self.root: Element | None = None
        self._open: list[tuple[Element, list[str]]] = []  # elements and their text chunks
        self._element_count = 0

    def start(self, name: str, _attributes: dict[str, str]) -> None:
        self._element_count += 1
        if self._element_count > _ELEMENTS_MAX or len(self._open) >= _DEPTH_MAX:
            raise MalformedXML
        element = Element(name.rpartition(_NAMESPACE_SEPARATOR)[2])
        if self._open:
            self._open[-1][0].children.append(element)
        else:
            self.root = element
        self._open.append((element, []))

    def end(self, _name: str) -> None:
        element, chunks = self._open.pop()
        element.text = "".join(chunks)

    def text(self, data: str) -> None:
        self._open[-1][1].append(data)


def _refuse(*_declaration: object) -> NoReturn:
    raise MalformedXML


def parse_document(
    body: bytes, root_name: str, size_bytes_max: int, alias: str | None = None
) -> Element:
    """Parses a document and returns its root element, which may also have the name `alias`.

    Raises:
        MalformedXML: the document is invalid or has a different root.
        MaxMessageLengthExceeded: the body is longer than `size_bytes_max`.
    """
    if len(body) > size_bytes_max:
        raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
    try:
        root = _parse(body)
    except expat.ExpatError as error:
        transcoded = _transcoded(body)
        if transcoded is None:
            raise MalformedXML from error
        return parse_document(
            transcoded, root_name, _CHARACTER_SIZE_BYTES_MAX * size_bytes_max, alias
        )
    if root is None or root.name not in (root_name, alias):
        raise MalformedXML
    return root


def _parse(body: bytes) -> Element | None:
    builder = _TreeBuilder()
    parser = expat.ParserCreate("utf-8", _NAMESPACE_SEPARATOR)
    parser.buffer_text = True
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.text
    parser.StartDoctypeDeclHandler = _refuse
    parser.EntityDeclHandler = _refuse
    parser.ExternalEntityRefHandler = _refuse
    parser.Parse(body, True)  # noqa: FBT003 -- expat's signature
    return builder.root


def _transcoded(body: bytes) -> bytes | None:
    """Converts a document from its declared encoding to UTF-8. Returns None if the document is
    already valid UTF-8 or cannot be converted.
    """
    declared = _DECLARED_ENCODING.match(body)
    if declared is None or declared[1].lower() not in _ENCODINGS:
        return None
    with suppress(UnicodeDecodeError):
        body.decode()
        return None  # some clients declare another encoding but send UTF-8
    with suppress(UnicodeDecodeError):
        return body.decode(declared[1].decode()).encode()
    return None


def _parse_with_control_characters(body: bytes) -> Element:
    """Parses a DeleteObjects request whose keys contain control characters that XML 1.0 forbids.

    Many clients send these characters. Rejecting them would prevent those clients from emptying a
    bucket that contains such a key. The characters are replaced with Unicode noncharacters during
    parsing and restored afterwards.

    Raises:
        MalformedXML: the document has no such characters, or has other errors.
    """
    body, count = _CONTROL_CHARACTER.subn(_placeholder, body)
    if not count or b"<!" in body:  # a reference may be literal in CDATA or a comment
        raise MalformedXML
    root = parse_document(body, "Delete", DELETE_SIZE_BYTES_MAX)
    for element in root.children:
        for child in element.children:
            count -= sum(character in _PLACEHOLDERS for character in child.text)
            child.text = child.text.translate(_CHARACTERS)
    if count:  # the client sent noncharacters, or some were outside keys
        raise MalformedXML
    return root


def _placeholder(match: re.Match[bytes]) -> bytes:
    code = int(match[1], 16) if match[1] else int(match[2] or match[0][0])
    return chr(_FIRST_PLACEHOLDER + code).encode()


def _object_to_delete(element: Element) -> ObjectToDelete:
    etag = element.optional_text("ETag")
    size = element.optional_text("Size")
    last_modified = element.optional_text("LastModifiedTime")
    last_modified_ms = None
    if last_modified is not None:
        last_modified_ms = parse_http_date(last_modified.strip())
        if last_modified_ms is None:
            raise MalformedXML
    return ObjectToDelete(
        key=element.required_text("Key"),
        version_id=element.optional_text("VersionId") or None,
        etag=None if etag is None else _unquoted(etag),
        size_bytes=None if size is None else _number(size),
        last_modified_ms=last_modified_ms,
    )


def _completed_part(element: Element) -> CompletedPart:
    part_number = _number(element.required_text("PartNumber"))
    if not 1 <= part_number <= PARTS_MAX:
        raise MalformedXML
    return CompletedPart(
        part_number,
        _unquoted(element.required_text("ETag")),
        tuple(
            (_checksum_algorithm(child.name), child.text.strip())
            for child in element.children
            if child.text.strip() and child.name.startswith(_CHECKSUM)
        ),
    )


def _checksum_algorithm(element_name: str) -> ChecksumAlgorithm:
    algorithm = _CHECKSUM_ELEMENTS.get(element_name)
    if algorithm is None:
        raise MalformedXML
    return algorithm


def _unquoted(etag: str) -> str:
    return etag.strip().strip('"')


def _number(text: str) -> int:
    number = parse_number(text.strip())
    if number is None:
        raise MalformedXML
    return number


def _boolean(text: str) -> bool:
    word = text.strip().lower()
    if word not in {"true", "false"}:
        raise MalformedXML
    return word == "true"
