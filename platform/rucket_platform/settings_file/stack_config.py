"""Reads a topology from the `rucket:topology` object of a Pulumi stack file.

```yaml
config:
  rucket:topology:
    data: keep                    # or delete: what `destroy` does with the data
    bind: 127.0.0.1
    substrate: processes          # or containers, then also image: what `make image` has built;
                                  # or hosts, then also hosts: the machines, by SSH;
                                  # or kubernetes, then also image, and kubernetes for each region;
                                  # with hosts, too, a region may have kubernetes in place of nodes
    replicate: true               # what is written to one region is read in all
    endpoint: {port: 9008}        # one address that leads to whichever region is well; with hosts,
                                  # also hosts: the names of those that have it
    monitoring: {port: 9090}      # Prometheus, and Grafana where it is installed
    tls: {}                       # from an authority of the deployment's own, or certificate, key
    settings:                     # sections of rucket.toml, for every region
      logging: {level: info}
    regions:
      - name: eu
        settings: {server: {workers: 2}}
        nodes:
          - {name: eu-1, port: 9000, metrics_port: 9001}
        buckets:
          - {name: photos}
        users:
          - {name: alice, display_name: Alice}
```

A key that is not known is an error that names it, never ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from rucket_platform.errors import TopologyError, UnreadableFile
from rucket_platform.settings_file.bucket_settings import read_bucket_settings
from rucket_platform.settings_file.text_file import read_text, with_unix_lines
from rucket_platform.topology import (
    BUCKET_SETTINGS,
    Bucket,
    Credentials,
    DataRemoval,
    Device,
    Host,
    Monitoring,
    Node,
    Pods,
    Region,
    SettingValue,
    Tls,
    Topology,
    User,
    validate,
)

_PROCESSES = "processes"
_CONTAINERS = "containers"
_HOSTS = "hosts"
_KUBERNETES = "kubernetes"
_DEFAULT_IMAGE = "rucket:latest"
_PEM = "-----BEGIN "

Settings = dict[str, dict[str, SettingValue]]
_Part = TypeVar("_Part")

# What the topology says in its own words must not be said a second time in `settings`.
_OWNED_SETTINGS: Mapping[tuple[str, str], str] = {
    ("server", "bind"): "the topology's bind and the node's port",
    ("server", "region"): "the region's s3_region",
    ("storage", "data_dir"): "the node's devices",
    ("auth", "access_key"): "the region's credentials",
    ("auth", "secret_key"): "the region's credentials",
    ("auth", "users"): "the region's users",
    ("metrics", "bind"): "the topology's bind",
    ("metrics", "port"): "the node's metrics_port",
    ("metrics", "enabled"): "the topology (metrics are always on)",
    **dict.fromkeys(
        (("cluster", key) for key in ("node_id", "peers", "bind", "secret")), "the region's nodes"
    ),
}


@dataclass(slots=True)
class _Table:
    """A mapping being read; remembers which keys were asked for."""

    values: Mapping[str, object]
    path: str
    known: set[str] = field(default_factory=set)

    def at(self, key: str) -> str:
        return f"{self.path}.{key}" if self.path else key

    def take(self, key: str) -> object:
        self.known.add(key)
        return self.values.get(key)

    def text(self, key: str, default: str | None = None) -> str:
        value = self.optional_text(key)
        if value is not None:
            return value
        if default is None:
            raise TopologyError(self.at(key), "is missing")
        return default

    def optional_text(self, key: str) -> str | None:
        value = self.take(key)
        if value is None or isinstance(value, str):
            return value
        raise TopologyError(self.at(key), f"must be a text, not {value!r}")

    def integer(self, key: str, default: int | None = None) -> int:
        value = self.optional_integer(key)
        if value is not None:
            return value
        if default is None:
            raise TopologyError(self.at(key), "is missing")
        return default

    def optional_integer(self, key: str) -> int | None:
        value = self.take(key)
        if value is None:
            return None
        if isinstance(value, int) and not isinstance(value, bool):
            return value
        # Pulumi hands back whole numbers of a stack file as floats.
        if isinstance(value, float) and value.is_integer():
            return int(value)
        raise TopologyError(self.at(key), f"must be a whole number, not {value!r}")

    def number(self, key: str, default: float) -> float:
        value = self.take(key)
        if value is None:
            return default
        if isinstance(value, int | float) and not isinstance(value, bool):
            return float(value)
        raise TopologyError(self.at(key), f"must be a number, not {value!r}")

    def flag(self, key: str) -> bool:
        value = self.take(key)
        if value is None or isinstance(value, bool):
            return bool(value)
        raise TopologyError(self.at(key), f"must be true or false, not {value!r}")

    def tables(self, key: str) -> Iterator[_Table]:
        value = self.take(key)
        if value is None:
            return
        if not isinstance(value, list):
            raise TopologyError(self.at(key), "must be a list")
        for position, item in enumerate(value):
            yield _table(item, f"{self.at(key)}[{position}]")

    def optional_table(self, key: str) -> _Table | None:
        value = self.take(key)
        return None if value is None else _table(value, self.at(key))

    def finish(self) -> None:
        """Refuse what nobody asked for."""
        for key in self.values:
            if key not in self.known:
                raise TopologyError(
                    self.at(key), f"is not known here; known are {', '.join(sorted(self.known))}"
                )


def read_topology(config: object) -> Topology:
    """Read and validate the `rucket:topology` object.

    Raises:
        TopologyError: Naming the first key that is wrong.
    """
    table = _table(config, "")
    shared = _settings(table.take("settings"), "settings")
    hosts = _hosts(table)
    substrate = table.text("substrate", _PROCESSES)
    endpoint_port, endpoint_hosts = _endpoint(table)
    topology = Topology(
        bind=table.text("bind", "0.0.0.0" if hosts else "127.0.0.1"),
        data=_data_removal(table),
        start_timeout_s=table.number("start_timeout_s", 60.0),
        image=_image(table),
        replicate=table.flag("replicate"),
        endpoint_port=endpoint_port,
        endpoint_hosts=endpoint_hosts,
        regions=_parts(table, "regions", lambda part: _region(part, shared, substrate)),
        hosts=hosts,
        tls=_tls(table),
        monitoring=_monitoring(table),
        destroy_data=_texts(table, "destroy_data"),
    )
    table.finish()
    validate(topology)
    return topology


def _table(value: object, path: str) -> _Table:
    if not isinstance(value, Mapping):
        raise TopologyError(path or "rucket:topology", "must be a mapping")
    return _Table({str(key): item for key, item in value.items()}, path)


def _parts(table: _Table, key: str, read: Callable[[_Table], _Part]) -> tuple[_Part, ...]:
    parts: list[_Part] = []
    for part in table.tables(key):
        parts.append(read(part))
        part.finish()
    return tuple(parts)


def _data_removal(table: _Table) -> DataRemoval:
    value = table.text("data", DataRemoval.KEEP)
    try:
        return DataRemoval(value)
    except ValueError:
        raise TopologyError(table.at("data"), f"must be keep or delete, not {value!r}") from None


def _image(table: _Table) -> str | None:
    substrate = table.text("substrate", _PROCESSES)
    image = table.optional_text("image")
    if substrate == _HOSTS and any(
        part.values.get("kubernetes") for part in table.tables("regions")
    ):
        substrate = _KUBERNETES
    if substrate in (_PROCESSES, _HOSTS):
        if image is not None:
            raise TopologyError(table.at("image"), f"is for substrate: {_CONTAINERS} only")
        return None
    if substrate == _KUBERNETES:
        if not image:
            raise TopologyError(
                table.at("image"), "is missing: the one in a registry, with its tag"
            )
        return image
    if substrate != _CONTAINERS:
        raise TopologyError(
            table.at("substrate"),
            f"must be {_PROCESSES}, {_CONTAINERS}, {_HOSTS} or {_KUBERNETES}, not {substrate!r}",
        )
    if image == "":
        raise TopologyError(table.at("image"), "must not be empty")
    return image or _DEFAULT_IMAGE


def _hosts(table: _Table) -> tuple[Host, ...]:
    hosts = _parts(table, "hosts", _host)
    wanted = table.text("substrate", _PROCESSES) == _HOSTS
    if wanted != bool(hosts):
        raise TopologyError(
            table.at("hosts"),
            "declare the machines that nodes run on" if wanted else f"needs substrate: {_HOSTS}",
        )
    return hosts


def _host(table: _Table) -> Host:
    name = table.text("name")
    return Host(
        name=name,
        address=table.text("address", name),
        private_address=table.optional_text("private_address"),
        user=table.optional_text("user"),
        port=table.optional_integer("port"),
        jump_host=table.optional_text("jump_host"),
        location=table.optional_text("location"),
        host_key=table.optional_text("host_key"),
        runtime=table.optional_text("runtime"),
    )


def _endpoint(table: _Table) -> tuple[int | None, tuple[str, ...]]:
    """Its port, and the hosts that have it."""
    part = table.optional_table("endpoint")
    if part is None:
        return None, ()
    port, hosts = part.integer("port"), _texts(part, "hosts")
    part.finish()
    return port, hosts


def _texts(table: _Table, key: str) -> tuple[str, ...]:
    values = table.take(key) or []
    if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
        raise TopologyError(table.at(key), f"must be a list of texts, not {values!r}")
    return tuple(map(str, values))


def _tls(table: _Table) -> Tls | None:
    part = table.optional_table("tls")
    if part is None:
        return None
    tls = Tls(
        names=_texts(part, "names"),
        certificate=_pem(part, "certificate"),
        key=_pem(part, "key"),
        authority=_pem(part, "authority"),
    )
    part.finish()
    return tls


def _monitoring(table: _Table) -> Monitoring | None:
    part = table.optional_table("monitoring")
    if part is None:
        return None
    usual = Monitoring()
    monitoring = Monitoring(
        port=part.integer("port", usual.port),
        grafana_port=part.integer("grafana_port", usual.grafana_port),
        retention=part.text("retention", usual.retention),
        host=part.optional_text("host"),
        alertmanagers=_texts(part, "alertmanagers"),
    )
    part.finish()
    return monitoring


def _pem(table: _Table, key: str) -> str | None:
    """The text itself, which may have been kept as a secret, or that of the file it names."""
    text = table.optional_text(key)
    if text is None:
        return None
    if text.lstrip().startswith(_PEM):
        return with_unix_lines(text)
    try:
        content = read_text(Path(text).expanduser())
    except UnreadableFile as error:
        raise TopologyError(table.at(key), str(error)) from None
    if _PEM not in content:
        raise TopologyError(table.at(key), f"{text} is not a PEM file")
    return content


def _region(table: _Table, shared: Settings, substrate: str) -> Region:
    name = table.text("name")
    pods = _pods(table, substrate)
    return Region(
        name=name,
        s3_region=table.text("s3_region", name),
        nodes=_parts(table, "nodes", _node),
        settings=_merged(shared, _settings(table.take("settings"), table.at("settings"))),
        credentials=_credentials(table),
        buckets=_parts(table, "buckets", _bucket),
        users=_parts(table, "users", _user),
        kubernetes=pods,
    )


def _pods(table: _Table, substrate: str) -> Pods | None:
    part = table.optional_table("kubernetes")
    if part is None and substrate != _KUBERNETES:
        return None
    if part is not None and substrate not in (_KUBERNETES, _HOSTS):
        raise TopologyError(part.path, f"needs substrate: {_KUBERNETES} or {_HOSTS}")
    if table.values.get("nodes"):
        raise TopologyError(table.at("nodes"), "in Kubernetes, kubernetes.replicas says how many")
    if part is None:
        raise TopologyError(table.at("kubernetes"), "is missing: in which namespace is it?")
    values = part.optional_table("values")
    pods = Pods(
        namespace=part.text("namespace"),
        context=part.optional_text("context"),
        replicas=part.integer("replicas", 3),
        region_address=part.optional_text("region_address"),
        endpoint=part.optional_text("endpoint"),
        values={} if values is None else values.values,
    )
    part.finish()
    return pods


def _node(table: _Table) -> Node:
    # Nodes of one machine share its ports; a host has but one node.
    host = table.optional_text("host")
    devices = _parts(table, "devices", _device)
    return Node(
        name=table.text("name"),
        port=table.integer("port", 9000 if host else None),
        metrics_port=table.integer("metrics_port", 9001 if host else None),
        devices=devices if "devices" in table.values else (Device(),),
        cluster_port=table.optional_integer("cluster_port"),
        geo_port=table.optional_integer("geo_port"),
        host=host,
        settings=_settings(table.take("settings"), table.at("settings")),
    )


def _device(table: _Table) -> Device:
    return Device(
        path=table.text("path"),
        weight=None if table.take("weight") is None else table.number("weight", 1),
        storage_classes=_texts(table, "storage_classes"),
        draining=table.flag("draining"),
        allow_root_disk=table.flag("allow_root_disk"),
    )


def _credentials(table: _Table) -> Credentials | None:
    part = table.optional_table("credentials")
    if part is None:
        return None
    credentials = Credentials(part.text("access_key_id"), part.text("secret_access_key"))
    part.finish()
    return credentials


def _bucket(table: _Table) -> Bucket:
    name = table.text("name")
    settings = {key: table.take(key) for key in BUCKET_SETTINGS}
    return Bucket(
        name, table.flag("force_destroy"), read_bucket_settings(settings, table.path, name)
    )


def _user(table: _Table) -> User:
    return User(
        name=table.text("name"),
        display_name=table.optional_text("display_name"),
        email=table.optional_text("email"),
        access_keys=table.integer("access_keys", 1),
    )


def _settings(value: object, path: str) -> Settings:
    if value is None:
        return {}
    sections: Settings = {}
    for section, entries in _table(value, path).values.items():
        section_path = f"{path}.{section}"
        table = _table(entries, section_path)
        sections[section] = {
            key: _setting(section, key, entry, table.at(key)) for key, entry in table.values.items()
        }
    return sections


def _setting(section: str, key: str, value: object, path: str) -> SettingValue:
    owner = _OWNED_SETTINGS.get((section, key))
    if owner is not None:
        raise TopologyError(path, f"is set by {owner}")
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, str | bool | int | float):
        return value
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        return [str(item) for item in value]
    raise TopologyError(path, f"must be a text, a number, true or false, or texts, not {value!r}")


def _merged(shared: Settings, own: Settings) -> Settings:
    return {
        section: {**shared.get(section, {}), **own.get(section, {})}
        for section in sorted({*shared, *own})
    }
