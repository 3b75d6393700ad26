"""The console process.

It is a gateway that listens on the console's port instead of the S3 port. Its API requests stay in
this process, so pages and downloads never occupy a gateway that serves S3 clients.
"""

from __future__ import annotations

import hmac
import logging
import os
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.config.tables.endpoints import read_secret_file, tls_for
from rucket.console.app import Console, find_sections
from rucket.console.options import ConsoleOptions, SingleSignOn
from rucket.daemon.roles import gateway
from rucket.daemon.version import VERSION
from rucket.net.services.authorization_codes import AuthorizationCodeClient
from rucket.net.services.issuer_client import IssuerClient
from rucket.service.data.upload_memory import MemoryCharge
from rucket.service.identity.users import account_id_of

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.children.child import NotifyReady, StopSignal
    from rucket.ports.asgi import Application
    from rucket.ports.clock import Clock
    from rucket.service.context import GatewayContext
    from rucket.store.index.row_versions import RowVersions

_NICENESS: Final = 5
"""The console's nice value.

On a busy core, a process that serves S3 requests gets three times as much CPU time as the console.
"""

_logger = logging.getLogger(__name__)


async def main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """Serves the console until the stop signal is set."""
    os.nice(_NICENESS)
    if settings.console.shares_origin_with(settings.server.public_url):
        _logger.warning(
            "The console and the S3 API share the origin %s, so a script in an uploaded HTML "
            "file could use a visitor's console session. Set console.public_url to another host "
            "name or port.",
            settings.server.public_url,
        )
    await gateway.main(settings, row_versions, stop, notify_ready, partial(_build, settings))


def _build(settings: Settings, context: GatewayContext, api: Application) -> Application:
    root = next(user for user in context.settings.users if user.is_root)

    def operator_account_id() -> str:
        with context.index.snapshot() as snapshot:
            return account_id_of(context.settings, snapshot, root.canonical_id)

    options = ConsoleOptions(
        api=api,
        clock=context.clock,
        random=context.random,
        cookie_key=hmac.digest(context.settings.sealing_key, b"console cookies", "sha256"),
        operator_account_id=operator_account_id,
        memory_of=lambda user, is_root: MemoryCharge(context.upload_memory, user, lambda: is_root),
        region=settings.server.region,
        version=VERSION,
        public_url=settings.console.public_url,
        s3_public_url=settings.server.public_url,
        s3_scheme="http" if settings.server.tls_cert is None else "https",
        s3_port=settings.server.bind_address.port,
        single_sign_on=_single_sign_on(settings, context.clock),
    )
    return Console(options, find_sections())


def _single_sign_on(settings: Settings, clock: Clock) -> SingleSignOn | None:
    oidc = settings.console.oidc
    if not oidc.issuer:
        return None

    def read_secret() -> str:
        if oidc.client_secret_file is None:
            return ""
        setting = "console.oidc.client_secret_file"
        return read_secret_file(oidc.client_secret_file, setting, "secret")

    read_secret()  # An unreadable file stops the server now, instead of failing every sign-in.
    issuer = next(each for each in settings.auth.issuers if each.url == oidc.issuer)
    tls = tls_for(issuer.url, issuer.ca_file, "auth.issuers.ca_file:")
    client = IssuerClient(issuer.url, tls, issuer.timeout_s)
    provider = AuthorizationCodeClient(
        client, clock, oidc.client_id, read_secret, oidc.client_auth_method
    )
    return SingleSignOn(
        provider, oidc.issuer, oidc.client_id, oidc.scopes, oidc.role_arn, oidc.label
    )
