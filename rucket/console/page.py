"""The context in which a route handles one request."""

from __future__ import annotations

import asyncio
import base64
import gzip
import json
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

import msgspec
from starlette.datastructures import ImmutableMultiDict
from starlette.responses import Response

from rucket.console.access import OBJECT_CHANGES, UserAccess
from rucket.console.api import Api
from rucket.console.assets import accepts_gzip
from rucket.console.formatting import format_bytes
from rucket.console.navigation import current_item, group_items
from rucket.console.session import Session
from rucket.model.encoding.decoders import json_decoder
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from starlette.datastructures import QueryParams
    from starlette.requests import Request

    from rucket.console.navigation import NavItem
    from rucket.console.session import User
    from rucket.console.site import Site


BODY_SIZE_BYTES_MAX: Final = 1024 * 1024
SESSION_COOKIE: Final = "session"

_SIGNED_OUT_BODY_SIZE_BYTES_MAX: Final = 16 * 1024
"""The body size limit for users who are not signed in.

It is low because anyone can send a sign-in form on every connection, and each form is held in
memory.
"""

_BODY_TIMEOUT_S: Final = 60.0
_FIELDS_MAX: Final = 10_000
_COMPRESSION_THRESHOLD_BYTES: Final = 1024
_TOAST_COOKIE: Final = "toast"
_TOAST_LENGTH_MAX: Final = 250
_TOAST_LIFETIME_S: Final = 60


class FormError(Exception):
    """The user's input is not valid. The message is shown beside `field`, or above the form."""

    def __init__(self, message: str, field: str = "") -> None:
        super().__init__(message)
        self.field = field


class Page:
    """A browser request, with the user's API client and helpers that build responses.

    Attributes:
        session: None if the user is not signed in.
        memory: accounts for the large structures that this request holds.
        toast: the confirmation message from the previous request, shown by the page layout.
        access: what the user can use. It is loaded only for GET requests for whole pages.
    """

    def __init__(self, site: Site, request: Request) -> None:
        self.site = site
        self.request = request
        self.region = site.options.region
        self.now_ms = site.options.clock.wall_ms()
        self.session = site.cookies.read(request, SESSION_COOKIE, Session)
        self.api = self.api_of(self.session)
        user = None if self.session is None else self.session.user
        self.memory = site.options.memory_of(
            "" if user is None else user.arn, user is not None and user.is_root and user.is_operator
        )
        self.toast = ""
        self.access = UserAccess()
        self._body: bytes | None = None

    def api_of(self, session: Session | None) -> Api:
        """Returns a client that signs with a session's credentials."""
        credentials = None
        if session is not None:
            credentials = SigningCredentials(
                session.access_key_id,
                session.temporary_secret,
                self.region,
                session_token=session.session_token,
            )
        return Api(self.site.options, self.request.scope, credentials)

    @property
    def user(self) -> User:
        """The signed-in user."""
        assert self.session is not None, "only public routes run without a session"
        return self.session.user

    @property
    def params(self) -> dict[str, Any]:
        """The parameters in the path."""
        return self.request.path_params

    @property
    def query(self) -> QueryParams:
        """The parameters in the query."""
        return self.request.query_params

    @property
    def is_htmx(self) -> bool:
        """Whether htmx sent the request."""
        return "hx-request" in self.request.headers

    @property
    def own_url(self) -> str:
        """The path and the query of this request."""
        query = self.request.scope["query_string"].decode("latin-1")
        return self.url(self.request.scope["path"]) + (f"?{query}" if query else "")

    @property
    def navigation(self) -> dict[str, list[NavItem]]:
        """The sidebar entries, grouped by heading."""
        items = [
            item
            for item in self.site.navigation
            if (self.may(item.action) if item.action else not self.user.is_monitoring_only)
        ]
        return group_items(items, is_operator=self.user.is_operator)

    def may(self, action: str) -> bool:
        """Returns whether to offer an action. Object actions refer to the folder, if any."""
        return action not in self.access.denied

    @property
    def may_change_objects(self) -> bool:
        """Whether to offer the edits whose permission can depend on the values that they write."""
        return any(map(self.may, OBJECT_CHANGES))

    @property
    def current_item(self) -> NavItem | None:
        """The sidebar entry that this page belongs to."""
        return current_item(self.site.navigation, self.request.scope["path"])

    @property
    def s3_url(self) -> str:
        """The URL at which clients reach the S3 API. Without ``server.public_url``, this is the
        console's host name with the S3 port.
        """
        options = self.site.options
        if options.s3_public_url:
            return options.s3_public_url
        try:
            host = urlsplit(options.public_url or f"//{self.request.headers['host']}").hostname
        except KeyError, ValueError:
            host = None
        host = f"[{host}]" if host and ":" in host else host or "127.0.0.1"
        is_default = options.s3_port == {"http": 80, "https": 443}[options.s3_scheme]
        return f"{options.s3_scheme}://{host}" + ("" if is_default else f":{options.s3_port}")

    @cached_property
    def csrf_token(self) -> str:
        """The session's CSRF token, for use in this response."""
        return "" if self.session is None else self.mask_token(self.session.csrf_token)

    def mask_token(self, token: str) -> str:
        """Encodes a token differently for each response. The size of a compressed page could
        otherwise reveal the token (BREACH). `rucket.console.csrf` reverses this encoding.
        """
        raw = token.encode()
        mask = self.site.options.random.token_bytes(len(raw))
        hidden = bytes(left ^ right for left, right in zip(mask, raw, strict=True))
        return base64.urlsafe_b64encode(mask + hidden).decode()

    def new_token(self) -> str:
        """Returns 192 random bits as URL-safe text."""
        return base64.urlsafe_b64encode(self.site.options.random.token_bytes(24)).decode()

    def url(self, path: str, /, **query: object) -> str:
        """Returns the URL of a console path. Parameters that are None or empty are omitted."""
        parameters = {name: value for name, value in query.items() if value not in (None, "")}
        encoded = urlencode(parameters, doseq=True, quote_via=quote, safe="/", errors="replace")
        return self.site.prefix + quote(path, errors="replace") + (f"?{encoded}" if encoded else "")

    def static(self, name: str) -> str:
        """Returns the URL of a static file."""
        return self.site.prefix + self.site.assets.path_of(name)

    async def form(self) -> ImmutableMultiDict[str, str]:
        """Returns the fields of a URL-encoded form.

        Raises:
            FormError: the form is too large.
        """
        text = (await self._read_body()).decode(errors="replace")
        try:
            fields = parse_qsl(text, keep_blank_values=True, max_num_fields=_FIELDS_MAX)
        except ValueError as error:
            raise FormError(f"A form may have at most {_FIELDS_MAX} fields.") from error
        return ImmutableMultiDict(fields)

    async def json[T](self, kind: type[T]) -> T:
        """Returns the JSON body as a value of the given type.

        Raises:
            FormError: the body is too large or does not have that type.
        """
        try:
            return json_decoder(kind).decode(await self._read_body())
        except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
            raise FormError(f"The request is not valid: {error}.") from error

    def render(
        self, template: str, /, status: int = HTTPStatus.OK, toast: str = "", **context: object
    ) -> Response:
        """Responds with a page or a fragment."""
        cookies = self.site.cookies
        pending_toast = None if self.is_htmx else cookies.read(self.request, _TOAST_COOKIE, str)
        self.toast = toast or pending_toast or ""
        html = self.site.templates.render(self, template, context)
        response = self._respond(html.encode(errors="replace"), status, "text/html")
        if pending_toast:
            cookies.clear(self.request, response, _TOAST_COOKIE)
        if toast and self.is_htmx:
            response.headers["x-rucket-toast"] = json.dumps(toast[:_TOAST_LENGTH_MAX])
        return response

    def json_response(self, value: object, status: int = HTTPStatus.OK) -> Response:
        """Responds with a JSON document."""
        return self._respond(msgspec.json.encode(value), status, "application/json")

    def redirect(self, url: str, toast: str = "") -> Response:
        """Redirects to a URL built by `Page.url`, and shows `toast` on the destination page."""
        if self.is_htmx:
            response = Response(status_code=HTTPStatus.NO_CONTENT, headers={"hx-redirect": url})
        else:
            response = Response(status_code=HTTPStatus.SEE_OTHER, headers={"location": url})
        if toast:
            text = toast[:_TOAST_LENGTH_MAX]
            self.site.cookies.write(self.request, response, _TOAST_COOKIE, text, _TOAST_LIFETIME_S)
        return response

    def _respond(self, body: bytes, status: int, content_type: str) -> Response:
        headers = {}
        if len(body) >= _COMPRESSION_THRESHOLD_BYTES and accepts_gzip(self.request):
            body, headers["content-encoding"] = gzip.compress(body, 5, mtime=0), "gzip"
        return Response(body, status, headers, content_type)

    async def _read_body(self) -> bytes:
        if self._body is None:
            body = bytearray()
            limit = BODY_SIZE_BYTES_MAX if self.session else _SIGNED_OUT_BODY_SIZE_BYTES_MAX
            try:
                async with asyncio.timeout(_BODY_TIMEOUT_S):
                    async for chunk in self.request.stream():
                        self.memory.add(len(chunk))
                        body += chunk
                        if len(body) > limit:
                            size = format_bytes(limit)
                            raise FormError(
                                f"The submitted data is larger than {size}. Shorten your input."
                            )
            except TimeoutError as error:
                raise FormError(
                    "Submitting the form timed out after one minute. Try again."
                ) from error
            self.memory.add_parsed(body)
            self._body = bytes(body)
        return self._body
