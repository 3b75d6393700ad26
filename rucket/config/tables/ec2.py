"""The ``[cluster.ec2]`` table: access to the EC2 API for ``discover = "ec2:…"``."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path
from typing import Final, Self

from pydantic import Field, SecretStr, field_validator, model_validator

from rucket.config.tables.endpoints import read_secret_file, read_server_url, tls_for
from rucket.config.tables.section import Section
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.net.cluster.ec2_members import Ec2Query, Sign
from rucket.runtime.system import SystemClock
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers

_ACCESS_KEY: Final = re.compile(r"[A-Za-z0-9_.-]{3,128}")
_URL_ADVICE: Final = (
    "expected a URL such as https://ec2.eu-central-1.amazonaws.com, without a user name or "
    "query. A cloud metadata service is not allowed"
)
_EMPTY_BODY_SHA256: Final = hashlib.sha256(b"").hexdigest()


class Ec2Settings(Section):
    """``[cluster.ec2]``. Used by the supervisor and the maintenance process.

    Attributes:
        url: URL of the EC2 API or a compatible API, such as
            ``https://ec2.eu-central-1.amazonaws.com``. Rucket never contacts a cloud metadata
            service.
        region: region used to sign requests.
        access_key: access key for the API. It needs only the ``ec2:DescribeInstances`` permission.
        secret_key: secret key for the API.
        secret_key_file: file that contains the secret key, as an alternative to `secret_key`.
        ca_file: CA certificates (PEM) that verify the API server, instead of the system's CAs.
        name_tag: instance tag that contains the node name. Default: the first label of the
            instance's private host name.
        port: metadata port of the nodes. The next higher port carries blobs.
    """

    url: str = ""
    region: str = "us-east-1"
    access_key: str = ""
    secret_key: SecretStr = SecretStr("")
    secret_key_file: Path | None = None
    ca_file: Path | None = None
    name_tag: str = ""
    port: int = Field(default=9002, ge=1, le=65534)

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        if url:
            parts = read_server_url(url, _URL_ADVICE)
            if is_metadata_address(parts.hostname or ""):
                raise ValueError(_URL_ADVICE)
        return url

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.url:
            return self
        if _ACCESS_KEY.fullmatch(self.access_key) is None:
            raise ValueError(
                "if `url` is set, you must also set `access_key` and either `secret_key` or "
                "`secret_key_file`"
            )
        if bool(self.secret_key.get_secret_value()) == (self.secret_key_file is not None):
            raise ValueError(
                "if url is set, exactly one of secret_key and secret_key_file must be set"
            )
        return self

    def build_query(self, tag: str, value: str) -> Ec2Query:
        """Builds the query that finds EC2 instances by tag.

        Raises:
            ConfigurationError: the CA file or the secret key file cannot be read.
        """
        tls = tls_for(self.url, self.ca_file, "cluster.ec2.ca_file:")
        return Ec2Query(self.url, tag, value, self.name_tag, self.port, self._signer(), tls)

    def _signer(self) -> Sign:
        secret = self.secret_key.get_secret_value()
        if self.secret_key_file is not None:
            setting = "cluster.ec2.secret_key_file"
            secret = read_secret_file(self.secret_key_file, setting, "secret")
        credentials = SigningCredentials(self.access_key, secret, self.region, "ec2")

        def sign(host: str, path: str, query: str) -> dict[str, str]:
            request = SignedRequest("GET", path.encode(), query.encode(), {"host": host})
            return sign_headers(request, credentials, SystemClock().wall_ms(), _EMPTY_BODY_SHA256)

        return sign
