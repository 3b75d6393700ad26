"""The ``[database]`` configuration table."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, Self
from urllib.parse import unquote

from pydantic import Field, field_validator, model_validator

from rucket.config.tables.endpoints import read_secret_file
from rucket.config.tables.section import Section

_USER_PASSWORD: Final = re.compile(r"\w+://[^/?@:]*:[^?]*@")
_PASSWORD_PARAMETER: Final = re.compile(r"[?&]\s*\w*password\s*=")


class DatabaseSettings(Section):
    """``[database]``. Used by all processes of a cluster node.

    Attributes:
        url: PostgreSQL URL of the database that stores the cluster's metadata, such as
            ``postgresql://rucket@db-1,db-2/rucket?sslrootcert=/etc/ca.pem``. Of several hosts, the
            primary is used. For remote hosts, ``sslmode`` defaults to ``verify-full``. Leave empty
            to store the metadata on the nodes.
        password_file: file that contains the user's password. It is read for each new connection.
        timeout_s: timeout for connecting to each host and for each statement.
        connections_max: maximum number of connections of each process. A process uses fewer if the
            server's limit requires it.
    """

    url: str = ""
    password_file: Path | None = None
    timeout_s: float = Field(default=5.0, ge=1, le=60)
    connections_max: int = Field(default=4, ge=3, le=100)

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        if not url:
            return url
        if not url.startswith(("postgresql://", "postgres://")) or not url.isprintable():
            raise ValueError("the URL must have the form postgresql://USER@HOST:PORT/DATABASE")
        if _USER_PASSWORD.match(url) or _PASSWORD_PARAMETER.search(unquote(url)):
            raise ValueError("the URL must not contain a password. Use database.password_file")
        return url

    @model_validator(mode="after")
    def _check_password_file(self) -> Self:
        if self.password_file is not None and not self.url:
            raise ValueError("`password_file` is set, but `url` is missing")
        return self

    @property
    def is_enabled(self) -> bool:
        """Whether the metadata is stored in a database."""
        return bool(self.url)

    def read_password(self) -> str:
        """Returns the current password, or an empty string if there is no password file.

        Raises:
            ConfigurationError: the file is unreadable or contains no password.
        """
        if self.password_file is None:
            return ""
        return read_secret_file(self.password_file, "database.password_file", "password")
