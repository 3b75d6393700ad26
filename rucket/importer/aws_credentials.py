"""Obtains the source's credentials from an AWS profile or role, through botocore."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import ConfigurationError
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from botocore.session import Session

DEFAULT_PROFILE: Final = "default"
_SESSION_NAME: Final = "rucket-import"


class AwsCredentials:
    """The credentials of a profile, or of a role that is assumed with other credentials.

    Args:
        profile: A profile in AWS's configuration files. If the files do not define the profile
            ``default``, that name selects AWS's default chain, which ends with the machine's role.
        key: The credentials that assume the role if there is no profile.
    """

    def __init__(
        self, profile: str, role_arn: str, region: str, key: SigningCredentials | None = None
    ) -> None:
        self._profile = profile
        self._role_arn = role_arn
        self._region = region
        self._key = key
        self._provider: Any = None
        self.description = f"the role {role_arn}" if role_arn else f"the AWS profile {profile}"

    def fetch(self, is_rejected: bool = False) -> SigningCredentials:  # noqa: FBT001, FBT002
        """Returns the current credentials. botocore renews them before they expire. This blocks.

        Args:
            is_rejected: Whether the source has rejected the previous credentials. The files are
                then read again, because another program may have replaced the key.

        Raises:
            ConfigurationError: The credentials are unavailable.
        """
        try:
            from botocore.exceptions import BotoCoreError, ClientError  # noqa: PLC0415 -- optional
        except ImportError as error:
            raise ConfigurationError(
                "--source-profile and --source-role need the package botocore. Run `pip install "
                "botocore` in Rucket's environment"
            ) from error
        try:
            if is_rejected or self._provider is None:
                self._provider = self._load()
            found = self._provider.get_frozen_credentials()
        # botocore passes on the errors of a credential process and of its output.
        except (BotoCoreError, ClientError, OSError, RuntimeError, ValueError) as error:
            raise ConfigurationError(
                f"cannot get the source's credentials from {self.description}: "
                f"{str(error).strip().rstrip('.')}. Correct the AWS configuration, or sign in again"
            ) from error
        return checked_credentials(
            found.access_key or "", found.secret_key or "", found.token or "", self._region
        )

    def _load(self) -> Any:
        from botocore import credentials, exceptions  # noqa: PLC0415 -- optional

        session = self._session()
        base = session.get_credentials()
        if base is None:
            raise exceptions.NoCredentialsError
        if not self._role_arn:
            return base
        fetcher = credentials.AssumeRoleCredentialFetcher(
            session.create_client,
            base,
            self._role_arn,
            extra_args={"RoleSessionName": _SESSION_NAME},
        )
        return credentials.DeferredRefreshableCredentials(fetcher.fetch_credentials, "assume-role")

    def _session(self) -> Session:
        from botocore.session import Session  # noqa: PLC0415 -- optional

        # AWS_PROFILE may select the credentials for Rucket, so it must not apply to the source.
        session = Session({"profile": (None, [], None, None)})
        if self._key is not None:
            key = self._key
            session.set_credentials(
                key.access_key_id, key.secret_access_key, key.session_token or None
            )
        elif self._profile != DEFAULT_PROFILE or DEFAULT_PROFILE in session.available_profiles:
            session.set_config_variable("profile", self._profile)
        if not session.get_config_variable("region"):
            session.set_config_variable("region", self._region)
        return session


def checked_credentials(
    access_key: str, secret_key: str, token: str, region: str
) -> SigningCredentials:
    """Raises `ConfigurationError` if a value cannot be sent in an HTTP header."""
    sent = access_key + token + region
    if not sent.isascii() or not (sent + secret_key).isprintable():
        raise ConfigurationError("the source's credentials or region contain an invalid character")
    return SigningCredentials(access_key, secret_key, region, session_token=token)
