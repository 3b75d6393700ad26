"""Edits bucket configurations as XML documents, which the server validates."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from xml.parsers import expat

from rucket.console.page import FormError
from rucket.console.pages.buckets import stored as kinds
from rucket.console.pages.buckets.frame import (
    if_allowed,
    redirect_after_save,
    render_setting,
    with_settings_layout,
)
from rucket.console.pages.buckets.limits import is_compression_ineffective
from rucket.console.pages.buckets.stored import Subresource
from rucket.console.pages.buckets.xml_text import indent
from rucket.console.sections import PageRoute, get, post

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


@dataclass(frozen=True, slots=True)
class DocumentEditor:
    """The page for one configuration document.

    Attributes:
        example: The content of an example document's root element.
        has_form: Whether the setting also has a form. If so, the form is served at the setting's
            main path and the XML editor at ``/xml`` below it.
    """

    setting: str
    subresource: Subresource
    description: str
    example: str = ""
    has_form: bool = False
    is_removable: bool = True

    def routes(self) -> list[PageRoute]:
        """Returns the routes for this page."""
        path = f"/buckets/{{bucket}}/settings/{self.setting}"
        view_path = f"{path}/xml" if self.has_form else path
        routes = [
            get(view_path, with_settings_layout(self.setting, self._show)),
            post(f"{path}/xml", self._save),
        ]
        return [*routes, post(f"{path}/xml/delete", self._remove)] if self.is_removable else routes

    async def _show(self, page: Page) -> Response:
        stored, root = await self.subresource.load(page), self.subresource.root
        features = None
        if self.subresource in (kinds.ENCRYPTION, kinds.REPLICATION):
            features = await if_allowed(page.api.admin("GET", "/_admin/v1/account/features"))
        return render_setting(
            page,
            self.setting,
            "document",
            editor=self,
            stored=stored,
            text=indent(stored.text) if len(stored.xml) else "",
            example=indent(f"<{root}>{self.example}</{root}>") if self.example else "",
            features=features,
            is_ineffective=self.subresource is kinds.ENCRYPTION
            and await is_compression_ineffective(page),
        )

    async def _save(self, page: Page) -> Response:
        form = await page.form()
        text = form.get("document", "").strip()
        _check_syntax(text, self.subresource.root)
        stored = await self.subresource.load_unchanged(page, form.get("revision", ""))
        await stored.replace(page, text)
        return redirect_after_save(page, self.setting, "Saved the configuration.")

    async def _remove(self, page: Page) -> Response:
        stored = await self.subresource.load_unchanged(page, page.query.get("revision", ""))
        await stored.remove(page)
        return redirect_after_save(page, self.setting, "Removed the configuration.")


def _check_syntax(text: str, root: str) -> None:
    """Checks the XML syntax here, because the S3 API does not report the position of an error."""
    if not text:
        raise FormError("The document is empty. Enter a configuration, or start from the example.")
    if "<!DOCTYPE" in text:
        raise FormError("The document must not contain a DOCTYPE declaration.")
    names: list[str] = []
    parser = expat.ParserCreate("utf-8")
    parser.StartElementHandler = lambda name, _attributes: names.append(name)
    try:
        parser.Parse(text.encode(), True)  # noqa: FBT003 - expat has no keyword arguments
    except expat.ExpatError as error:
        raise FormError(
            f"The XML is invalid at line {error.lineno}, column {error.offset + 1}: "
            f"{expat.ErrorString(error.code)}."
        ) from error
    if names[0].rpartition(":")[2] != root:
        raise FormError(f"The outermost element must be {root}, but it is {names[0]}.")


EDITORS: Final = (
    DocumentEditor(
        "lifecycle",
        kinds.LIFECYCLE,
        "Edit all lifecycle rules as a single XML document.",
        "<Rule><ID>expire-logs</ID><Filter><Prefix>logs/</Prefix></Filter><Status>Enabled</Status>"
        "<Expiration><Days>30</Days></Expiration></Rule>",
        has_form=True,
    ),
    DocumentEditor(
        "cors",
        kinds.CORS,
        "Edit all CORS rules as a single XML document.",
        "<CORSRule><AllowedOrigin>https://app.example.com</AllowedOrigin>"
        "<AllowedMethod>GET</AllowedMethod></CORSRule>",
        has_form=True,
    ),
    DocumentEditor(
        "notifications",
        kinds.NOTIFICATION,
        "Edit all notification rules as a single XML document.",
        "<QueueConfiguration><Queue>arn:minio:sqs::PRIMARY:webhook</Queue>"
        "<Event>s3:ObjectCreated:*</Event></QueueConfiguration>",
        has_form=True,
    ),
    DocumentEditor(
        "encryption",
        kinds.ENCRYPTION,
        "Sets how new objects are encrypted when an upload does not specify an encryption method.",
        "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>"
        "</ApplyServerSideEncryptionByDefault></Rule>",
    ),
    DocumentEditor(
        "public-access",
        kinds.PUBLIC_ACCESS,
        "Prevents policies and ACLs from making this bucket public.",
        "<BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls>"
        "<BlockPublicPolicy>true</BlockPublicPolicy>"
        "<RestrictPublicBuckets>true</RestrictPublicBuckets>",
        has_form=True,
    ),
    DocumentEditor(
        "ownership",
        Subresource("ownershipControls", "OwnershipControls", "OwnershipControlsNotFoundError"),
        "Controls who owns uploads from other accounts. BucketOwnerEnforced also disables ACLs.",
        "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>",
    ),
    DocumentEditor(
        "acl",
        Subresource("acl", "AccessControlPolicy"),
        "Grants access to other accounts. For new setups, a bucket policy is easier to manage.",
        is_removable=False,
    ),
    DocumentEditor(
        "replication",
        kinds.REPLICATION,
        "Copies new objects to another bucket. Both buckets need versioning.",
        "<Role>arn:aws:iam::000000000000:role/replication</Role><Rule><ID>everything</ID>"
        "<Priority>1</Priority><Filter></Filter><Status>Enabled</Status>"
        "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>"
        "<Destination><Bucket>arn:aws:s3:::destination-bucket</Bucket></Destination></Rule>",
    ),
    DocumentEditor(
        "website",
        Subresource("website", "WebsiteConfiguration", "NoSuchWebsiteConfiguration"),
        "Serves this bucket as a static website. The objects must be publicly readable.",
        "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
        "<ErrorDocument><Key>404.html</Key></ErrorDocument>",
    ),
    DocumentEditor(
        "logging",
        Subresource("logging", "BucketLoggingStatus"),
        "Logs each request, and stores the logs in another bucket.",
        "<LoggingEnabled><TargetBucket>log-bucket</TargetBucket>"
        "<TargetPrefix>access/</TargetPrefix></LoggingEnabled>",
    ),
)
