"""Reads credentials, the region and the CA from the configuration that the AWS CLI uses."""

from __future__ import annotations

import os
import re
import ssl
from pathlib import Path
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError
from botocore.session import Session

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.errors import TargetError, UnreadableFile
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.targets.target import Account

if TYPE_CHECKING:
    from rucket_platform.clients.connection import AddressingStyle

_ADVICE = (
    "Pass --users FILE or --aws-profile NAME, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
)
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


class AwsConfiguration:
    """The environment variables and one profile of the shared configuration files.

    Raises:
        TargetError: The profile does not exist, or a configuration file is invalid.
    """

    def __init__(self, profile: str | None = None) -> None:
        self._session = Session(profile=profile)
        try:
            self._session.get_scoped_config()
        except BotoCoreError as error:
            raise TargetError(
                f"cannot read the AWS configuration: {error}. Check the profile's name, and that "
                "the files are UTF-8 without a byte order mark."
            ) from error

    def account(self) -> Account:
        """Return the configured credentials. Temporary credentials are not renewed.

        Raises:
            TargetError: There are no credentials, or their provider failed.
        """
        try:
            # An instance's role must not be sent to an arbitrary endpoint by accident.
            if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() != "false":
                self._session.get_component("credential_provider").remove("iam-role")
            credentials = self._session.get_credentials()
            frozen = credentials.get_frozen_credentials() if credentials else None
        except (BotoCoreError, ClientError, OSError, RuntimeError, ValueError) as error:
            raise TargetError(f"cannot load the AWS credentials: {error}. {_ADVICE}") from error
        if frozen is None or not frozen.access_key or not frozen.secret_key:
            raise TargetError(f"credentials are required to test an endpoint. {_ADVICE}")
        return Account("main", frozen.access_key, frozen.secret_key, session_token=frozen.token)

    def region(self) -> str:
        """Return the signing region. Unlike the AWS CLI, botocore alone ignores `AWS_REGION`."""
        configured = os.environ.get("AWS_REGION") or self._session.get_config_variable("region")
        return str(configured or "us-east-1")

    def addressing_style(self) -> AddressingStyle:
        """Return the profile's `s3.addressing_style`.

        Raises:
            TargetError: The value is invalid.
        """
        section = self._session.get_scoped_config().get("s3")
        given = section.get("addressing_style", "auto") if isinstance(section, dict) else "auto"
        styles: tuple[AddressingStyle, ...] = ("auto", "path", "virtual")
        if given not in styles:
            raise TargetError(
                f"the AWS profile has the unknown addressing_style {given!r}. Use auto, path or "
                "virtual."
            )
        return styles[styles.index(given)]

    def authority(self, bundle: Path | None = None) -> str | None:
        """Return the certificates in `bundle` or the configured CA file, or None without either.

        Raises:
            TargetError: The file is unreadable or contains no valid certificate.
        """
        path = (
            bundle
            or self._session.get_config_variable("ca_bundle")
            or os.environ.get("REQUESTS_CA_BUNDLE")
        )
        if not path:
            return None
        try:
            # Bundles can contain private keys, and comments that the ssl module rejects.
            found = _CERTIFICATE.findall(read_text(Path(path).expanduser()))
            pem = "\n".join(found) + "\n"
            ssl_context_for(pem)
        except UnreadableFile as error:
            raise TargetError(f"cannot read the CA bundle: {error}") from error
        except (ssl.SSLError, TypeError) as error:
            raise TargetError(f"the CA bundle {path} contains no valid PEM certificate") from error
        return pem
