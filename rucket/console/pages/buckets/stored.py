"""Reads and writes the configuration documents of a bucket."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from xml.etree.ElementTree import ParseError

from rucket.console.api import optional
from rucket.console.confirmation import require_confirmation
from rucket.console.page import FormError
from rucket.console.pages.buckets.effects import confirmation_for
from rucket.console.pages.buckets.xml_text import node
from rucket.console.revisions import require_revision, revision_of

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from rucket.console.api import ApiResponse
    from rucket.console.page import Page

_PRESERVED_HEADERS: Final = ("x-amz-transition-default-minimum-object-size",)
"""The parts of a configuration that S3 transfers in headers."""


@dataclass(frozen=True, slots=True)
class Subresource:
    """A kind of bucket configuration in the S3 API.

    Attributes:
        not_found_code: The error code for a bucket without this configuration. Leave it empty for
            configurations where S3 returns an empty document instead of an error. These have no
            DELETE operation.
    """

    name: str
    root: str
    not_found_code: str = ""

    async def load(self, page: Page) -> StoredConfiguration:
        """Reads this configuration for the bucket named in the URL."""
        request = page.api.s3("GET", page.params["bucket"], query={self.name: ""})
        return StoredConfiguration(self, await optional(request, self.not_found_code))

    async def load_unchanged(self, page: Page, revision: str) -> StoredConfiguration:
        """Reads the configuration that a submitted form is based on.

        Raises:
            FormError: The configuration has changed since the form was shown.
        """
        stored = await self.load(page)
        require_revision(stored.text, revision)
        return stored


@dataclass(frozen=True, slots=True)
class StoredConfiguration:
    """A bucket's configuration as it was read. `reply` is None if the bucket has none."""

    subresource: Subresource
    reply: ApiResponse | None

    @property
    def text(self) -> str:
        """The document, or an empty string."""
        return "" if self.reply is None else self.reply.body.decode(errors="replace")

    @property
    def xml(self) -> Element:
        """The document's root element, which is empty if there is no document."""
        return node(self.subresource.root) if self.reply is None else self.reply.xml

    @property
    def revision(self) -> str:
        """A digest of the configuration. Forms submit it to avoid overwriting a newer change."""
        return revision_of(self.text)

    @property
    def headers(self) -> dict[str, str]:
        """The settings that S3 returns in headers rather than in the document."""
        response_headers = {} if self.reply is None else self.reply.headers
        return {
            name: response_headers[name] for name in _PRESERVED_HEADERS if name in response_headers
        }

    async def replace(self, page: Page, text: str) -> None:
        """Stores a new document, which the server validates."""
        self._confirm(page, text)
        await self.store(page, text)

    async def store(self, page: Page, text: str) -> None:
        """Like `replace`, for a change that the user has already confirmed."""
        bucket, query = page.params["bucket"], {self.subresource.name: ""}
        await page.api.s3("PUT", bucket, query=query, headers=self.headers, body=text.encode())

    async def remove(self, page: Page) -> None:
        """Removes the configuration."""
        if self.subresource.not_found_code:
            self._confirm(page, "")
            await page.api.s3("DELETE", page.params["bucket"], query={self.subresource.name: ""})
        else:
            await self.replace(page, f"<{self.subresource.root}/>")

    def _confirm(self, page: Page, text: str) -> None:
        """Asks the user first if the new document would delete, publish or lock data."""
        bucket, name = page.params["bucket"], self.subresource.name
        try:
            require_confirmation(page, confirmation_for(bucket, name, self.text, text))
        except ParseError as error:
            raise FormError(f"The configuration is not valid XML: {error}.") from error


VERSIONING: Final = Subresource("versioning", "VersioningConfiguration")
OBJECT_LOCK: Final = Subresource(
    "object-lock", "ObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"
)
LIFECYCLE: Final = Subresource(
    "lifecycle", "LifecycleConfiguration", "NoSuchLifecycleConfiguration"
)
CORS: Final = Subresource("cors", "CORSConfiguration", "NoSuchCORSConfiguration")
NOTIFICATION: Final = Subresource("notification", "NotificationConfiguration")
PUBLIC_ACCESS: Final = Subresource(
    "publicAccessBlock", "PublicAccessBlockConfiguration", "NoSuchPublicAccessBlockConfiguration"
)
TAGGING: Final = Subresource("tagging", "Tagging", "NoSuchTagSet")
POLICY: Final = Subresource("policy", "", "NoSuchBucketPolicy")
ENCRYPTION: Final = Subresource(
    "encryption",
    "ServerSideEncryptionConfiguration",
    "ServerSideEncryptionConfigurationNotFoundError",
)
REPLICATION: Final = Subresource(
    "replication", "ReplicationConfiguration", "ReplicationConfigurationNotFoundError"
)
