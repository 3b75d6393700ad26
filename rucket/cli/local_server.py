"""Chooses among the servers on this machine whose root keys were generated."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket.datadir.local_servers import running_server, running_servers
from rucket.datadir.machine_records import DATA_NAME
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from urllib.parse import SplitResult

    from rucket.config.settings import Settings
    from rucket.datadir.local_servers import LocalServer


def server_of_settings(settings: Settings) -> LocalServer | None:
    """Returns the server that runs on the directories in the settings.

    Raises:
        PermissionError: the directories belong to another user.
    """
    disks = [path for disk in settings.machine.disks for path in (disk / DATA_NAME, disk)]
    refusal = None
    for path in disks or [settings.storage.data_dir]:
        try:
            if server := running_server(path):
                return server
        except PermissionError:
            refusal = PermissionError(
                f"you do not have permission to read the root user's key in {path}. Run the "
                "command with sudo, or as the server's user"
            )
    if refusal is not None:
        raise refusal
    return None


def server_at(url: SplitResult) -> LocalServer | None:
    """Returns this user's server that listens on a URL."""
    return next((each for each in running_servers() if is_same_endpoint(url, each.endpoint)), None)


def default_server(settings: Settings) -> LocalServer | None:
    """Returns the server that a command means if its options name neither a server nor a file.

    Raises:
        ConfigurationError: several servers are running, and none has the default address.
    """
    if names_store(settings):
        return None
    server = server_at(urlsplit(settings.server.endpoint))
    if server is not None or "bind" in settings.server.model_fields_set:
        return server
    servers = running_servers()
    if len(servers) > 1:
        endpoints = ", ".join(each.endpoint for each in servers)
        raise ConfigurationError(
            f"several servers are running: {endpoints}. Choose a server with --endpoint"
        )
    return servers[0] if servers else None


def names_store(settings: Settings) -> bool:
    """Returns whether the settings name a store, so that no other store may take its place."""
    return settings.is_one_machine or "data_dir" in settings.storage.model_fields_set


def is_same_endpoint(url: SplitResult, endpoint: str) -> bool:
    """Returns whether a URL names an endpoint. The caller must then connect to `endpoint`."""
    own = urlsplit(endpoint)
    hosts = {own.hostname, "localhost"} if own.hostname in {"127.0.0.1", "::1"} else {own.hostname}
    return url.hostname in hosts and (url.scheme, url.port) == (own.scheme, own.port)
