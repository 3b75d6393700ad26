"""``rucket login``: single sign-on for the AWS CLI and the AWS SDKs."""

from __future__ import annotations

import json
import time
from datetime import UTC, datetime
from pathlib import Path  # noqa: TC003 -- typer reads the annotations
from typing import Annotated, Final

import msgspec
import typer

from rucket.cli.login.cache import LoginCache, LoginOptions, SavedLogin, TemporaryCredentials
from rucket.cli.login.flow import LoginFlow
from rucket.config.tables.endpoints import read_server_url
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.services.issuer_client import is_secure_url
from rucket.ports.issuers import IssuerError
from rucket.runtime.system import SystemClock

_EPILOG: Final = """The options are saved with the profile, so you can omit them next time.
Examples:

\b
  rucket login --issuer https://login.example.com --client-id rucket -e https://s3.example.com
  rucket login
  rucket login --logout

To use the credentials, add this line to a profile in ~/.aws/config:

\b
  credential_process = rucket login --credential-process
"""

app = typer.Typer(add_completion=False, rich_markup_mode=None)


@app.command(epilog=_EPILOG)
def login(
    *,
    issuer: Annotated[
        str | None, typer.Option(metavar="URL", help="The OpenID Connect issuer.")
    ] = None,
    client_id: Annotated[
        str | None, typer.Option(metavar="ID", help="Rucket's client ID at the issuer.")
    ] = None,
    endpoint: Annotated[
        str | None, typer.Option("-e", "--endpoint", metavar="URL", help="Rucket's S3 endpoint.")
    ] = None,
    role_arn: Annotated[
        str | None,
        typer.Option(
            metavar="ARN",
            help="Role to assume.  [default: use the permissions of the token's groups]",
        ),
    ] = None,
    duration: Annotated[
        int | None,
        typer.Option(
            metavar="SECONDS",
            min=900,
            max=43200,
            help="Lifetime of the credentials.  [default: 3600]",
        ),
    ] = None,
    scope: Annotated[
        str | None,
        typer.Option(
            metavar="SCOPES",
            help=(
                "Space-separated OAuth scopes to request.  [default: openid, and also profile, "
                "email, groups and offline_access if the issuer supports them]"
            ),
        ),
    ] = None,
    ca_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Additional CA certificates for the issuer and Rucket."),
    ] = None,
    client_secret_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="File with the client secret, if the issuer needs one."),
    ] = None,
    profile: Annotated[
        str,
        typer.Option(metavar="NAME", help="Profile name under which the credentials are saved."),
    ] = "default",
    credential_process: Annotated[
        bool,
        typer.Option(
            "--credential-process",
            help="Print the saved credentials for an AWS SDK, and renew them if necessary.",
        ),
    ] = False,
    logout: Annotated[
        bool, typer.Option("--logout", help="Delete the saved credentials and the refresh token.")
    ] = False,
) -> None:
    """Sign in with OpenID Connect and get temporary credentials."""
    cache = LoginCache(profile)
    options = {
        "issuer": issuer,
        "client_id": client_id,
        "endpoint": endpoint,
        "role_arn": role_arn,
        "duration_s": duration,
        "scope": scope,
        "ca_file": ca_file and str(ca_file.absolute()),
        "client_secret_file": client_secret_file and str(client_secret_file.absolute()),
    }
    overrides = {name: value for name, value in options.items() if value is not None}
    if credential_process + logout + bool(overrides) > 1:
        raise ConfigurationError(
            "--credential-process and --logout cannot be combined with any option except --profile"
        )
    try:
        if credential_process:
            _print_for_sdk(_current_credentials(cache, profile))
        elif logout:
            _sign_out(cache)
        else:
            saved = cache.read().options
            # A client secret or a role that was saved for one issuer is not meant for another.
            base = saved if issuer in {None, saved.issuer} else LoginOptions()
            _sign_in(cache, msgspec.structs.replace(base, **overrides))
    except IssuerError as error:
        raise OperatingError(str(error)) from error


def _flow(options: LoginOptions) -> LoginFlow:
    return LoginFlow(options, SystemClock(), time.sleep)


def _sign_in(cache: LoginCache, options: LoginOptions) -> None:
    _check(options)
    with cache.locked():
        pass  # Report an unusable directory before the user opens the browser.
    flow = _flow(options)
    tokens = flow.sign_in(
        lambda url, code: typer.echo(f"Open {url} and confirm the code {code}.", err=True)
    )
    credentials = flow.exchange(tokens.id_token)
    with cache.locked():
        cache.write(SavedLogin(options, tokens.refresh_token, credentials))
    renewal = (
        "They are renewed automatically." if tokens.refresh_token else "They cannot be renewed."
    )
    typer.echo(f"Signed in as {credentials.arn}.")
    typer.echo(f"The credentials expire at {_expiration(credentials)}. {renewal}")


def _check(options: LoginOptions) -> None:
    if not (options.issuer and options.client_id and options.endpoint):
        raise ConfigurationError("the first sign-in needs --issuer, --client-id and --endpoint")
    if not is_secure_url(options.issuer):
        raise ConfigurationError(
            "--issuer must be an https URL, unless the issuer runs on this machine"
        )
    try:
        read_server_url(options.endpoint, "expected a URL such as https://s3.example.com")
    except ValueError as error:
        raise ConfigurationError(f"--endpoint: {error}") from error
    if not is_secure_url(options.endpoint):
        typer.echo(
            f"Warning: {options.endpoint} does not use TLS, so others on the network can read your "
            "token and credentials.",
            err=True,
        )


def _current_credentials(cache: LoginCache, profile: str) -> TemporaryCredentials:
    """Returns the saved credentials, renewing them if necessary.

    Never prompts the user, because SDKs hide the output of a credential process.
    """
    option = "" if profile == "default" else f" --profile {profile}"
    advice = f"Run `rucket login{option}`"
    clock = SystemClock()
    with cache.locked():
        saved = cache.read()
        credentials = saved.credentials
        if credentials is None:
            raise OperatingError(f"you are not signed in. {advice}")
        if clock.wall_ms() < credentials.renew_ms:
            return credentials
        try:
            return _renew(cache, saved)
        except (IssuerError, OperatingError) as error:
            if clock.wall_ms() < credentials.expires_ms:
                return credentials
            raise OperatingError(
                f"the credentials have expired and cannot be renewed: {error}. {advice}"
            ) from error


def _renew(cache: LoginCache, saved: SavedLogin) -> TemporaryCredentials:
    if not saved.refresh_token:
        raise IssuerError("the issuer provided no refresh token")
    flow = _flow(saved.options)
    tokens = flow.refresh(saved.refresh_token)
    # The old refresh token may be spent, so the new token is saved even if the exchange fails.
    cache.write(SavedLogin(saved.options, tokens.refresh_token, saved.credentials))
    credentials = flow.exchange(tokens.id_token)
    cache.write(SavedLogin(saved.options, tokens.refresh_token, credentials))
    return credentials


def _sign_out(cache: LoginCache) -> None:
    with cache.locked():
        saved = cache.read()
        cache.write(SavedLogin(saved.options))
    typer.echo("Signed out.")
    if saved.refresh_token:
        try:
            _flow(saved.options).revoke(saved.refresh_token)
        except IssuerError as error:
            typer.echo(f"Warning: the refresh token was deleted but not revoked: {error}", err=True)


def _print_for_sdk(credentials: TemporaryCredentials) -> None:
    document = {
        "Version": 1,
        "AccessKeyId": credentials.access_key_id,
        "SecretAccessKey": credentials.secret_access_key,
        "SessionToken": credentials.session_token,
        "Expiration": _expiration(credentials),
    }
    typer.echo(json.dumps(document))


def _expiration(credentials: TemporaryCredentials) -> str:
    return f"{datetime.fromtimestamp(credentials.expires_ms / 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
