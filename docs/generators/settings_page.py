"""Generates docs/reference/settings.md from the server's settings.

What a setting does stands in the docstring of its section, under "Attributes"; its type, limits and
default are those that the server goes by.
"""

from __future__ import annotations

import enum
import inspect
import json
import re
import shlex
import tomllib
import types
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, Union, get_args, get_origin

from pydantic import BaseModel, SecretStr
from pydantic_core import PydanticUndefined

from rucket.config.settings import ENVIRONMENT_DELIMITER, ENVIRONMENT_PREFIX, Settings

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pydantic.fields import FieldInfo

PAGE: Final = Path(__file__).parents[2] / "docs" / "reference" / "settings.md"

EXAMPLES: Final = {
    "": """\
[server]
bind = "0.0.0.0:9000"                  # S3 and the admin API
region = "eu-central-1"                # the name that clients sign for
domains = ["s3.example.com"]           # for URLs such as https://photos.s3.example.com
tls_cert = "/etc/rucket/cert.pem"      # without certificate and key, S3 is plain HTTP
tls_key = "/etc/rucket/key.pem"
[storage]
data_dir = "/var/lib/rucket"           # metadata, and blobs unless there are devices
devices = [{path = "/mnt/disk1/rucket"}, {path = "/mnt/disk2/rucket"}]
[auth]                                 # credentials of the root user
access_key = "AKIDEXAMPLE"
secret_key = "at-least-eight-characters"
[metrics]
bind = "0.0.0.0"                       # /metrics for Prometheus, at the port above S3's
""",
    "cluster.ec2": """\
[cluster]
discover = "ec2:rucket=store"
secret = "the-same-32-or-more-characters-everywhere"
[cluster.ec2]
url = "https://ec2.eu-central-1.amazonaws.com"
region = "eu-central-1"
access_key = "AKIDEXAMPLE"
secret_key_file = "/etc/rucket/ec2.secret"
""",
    "storage.devices": """\
[[storage.devices]]
path = "/mnt/nvme0/rucket"
[[storage.devices]]
path = "/mnt/archive/rucket"
storage_classes = ["STANDARD_IA", "GLACIER_IR"]
""",
    "machine": """\
[machine]
disks = ["/mnt/disk1", "/mnt/disk2", "/mnt/disk3", "/mnt/disk4"]
""",
    "storage.sync": """\
[storage.sync]
metadata = "periodic"
period_ms = 500
""",
    "storage.wal": """\
[storage.wal]
recovery = "full"
""",
    "storage.packed": """\
[storage.packed]
compaction_max_bytes_per_s = "64MiB"
""",
    "storage.drain": """\
[storage.drain]
max_bytes_per_s = "128MiB"
""",
    "storage.scrub": """\
[storage.scrub]
cycle_days = 14
""",
    "storage.encryption": """\
[storage.encryption]
enabled = true
key_file = "/etc/rucket/encryption.keys"
""",
    "storage.encryption.vault": """\
[storage.encryption.vault]
url = "https://vault.example.com:8200"
keys = ["photos", "invoices"]
token_file = "/run/rucket/vault-token"
""",
    "storage.garbage": """\
[storage.garbage]
reader_lease_s = "1h"
""",
    "storage.archive": """\
[storage.archive]
restore_s = "1h"
""",
    "storage.lifecycle": """\
[storage.lifecycle]
interval_s = 600
""",
    "storage.access_logs": """\
[storage.access_logs]
interval_s = 60
""",
    "auth.users": """\
[[auth.users]]
name = "alice"
access_key = "ALICEKEY"
secret_key = "another-secret"
""",
    "auth.issuers": """\
[[auth.issuers]]
url = "https://login.example.com"
audiences = ["rucket"]
groups_claim = "groups"
""",
    "logging": """\
[logging]
format = "json"
""",
    "events": """\
[events]
sink = "webhook"
url = "https://example.com/hook"
""",
    "notifications": """\
[notifications]
backlog_bytes_max = "8GiB"
""",
    "notifications.webhook": """\
[[notifications.webhook]]
name = "thumbnails"
url = "https://example.com/hook"
auth_token_file = "/run/secrets/hook-token"
""",
    "notifications.kafka": """\
[[notifications.kafka]]
name = "pipeline"
brokers = ["kafka-1.example.com:9093", "kafka-2.example.com:9093"]
topic = "s3-events"
tls = true
""",
    "notifications.amqp": """\
[[notifications.amqp]]
name = "jobs"
url = "amqps://rabbitmq.example.com"
username = "rucket"
password_file = "/run/secrets/rabbitmq"
exchange = "s3-events"
""",
    "notifications.nats": """\
[[notifications.nats]]
name = "bus"
address = "nats.example.com:4222"
subject = "s3.events"
jetstream = true
""",
    "notifications.redis": """\
[[notifications.redis]]
name = "queue"
address = "redis.example.com:6379"
key = "s3-events"
password_file = "/run/secrets/redis"
""",
    "notifications.mqtt": """\
[[notifications.mqtt]]
name = "devices"
broker = "mqtts://mqtt.example.com"
topic = "s3/events"
""",
    "audit": """\
[audit]
file = "/var/lib/rucket/audit/audit.jsonl"
url = "https://siem.example.com/rucket"
""",
    "replication": """\
[replication]
max_bytes_per_s = "32MiB"
""",
    "replication.targets": """\
[[replication.targets]]
name = "backup"
url = "https://s3.example.com"
access_key = "AKIDEXAMPLE"
secret_key = "at-least-eight-characters"
""",
    "backup": """\
[backup]
target = "/mnt/backup"
interval_s = "12h"
""",
    "cluster": """\
[cluster]
node_id = "node-1"
peers = ["node-1=10.0.0.1:9002", "node-2=10.0.0.2:9002", "node-3=10.0.0.3:9002"]
secret = "the-same-32-or-more-characters-everywhere"
""",
    "outbound": """\
[outbound]
proxy_url = "http://proxy.example.com:3128"
no_proxy = ["corp.example.com", "10.0.0.0/8"]
""",
    "tracing": """\
[tracing]
url = "http://collector.example.com:4318"
sample_ratio = 0.001
headers = ["authorization: Bearer 5f2b"]
""",
    "declare.buckets": """\
[[declare.buckets]]
name = "photos"
versioning = true
quota_bytes = "100GiB"
tags = {Team = "web"}
""",
    "declare.users": """\
[[declare.users]]
name = "app"
secret_key_file = "/run/secrets/app"
policies = ["readwrite"]
""",
    "geo": """\
[geo]
regions = ["us-east-1=10.0.0.1:9004", "eu-central-1=10.1.0.1:9004"]
secret = "the-same-32-or-more-characters-everywhere"
""",
}
"""By section, and the first ten. Each is valid, and the same from the environment (tested)."""

_HEAD: Final = f"""\
# Settings

<!-- Generated by `python -m docs.generators.settings_page`. Do not edit. -->

A server reads its settings at startup from these sources. A later source overrides an earlier one.

1. The configuration file that you pass with `-c`. Without that option, the server reads
   `./rucket.toml` if it exists, and otherwise `/etc/rucket/rucket.toml`.
2. Environment variables. `RUCKET__SECTION__FIELD` sets `field` in `[section]`. Write lists as JSON.
3. Command-line options, such as `-b` and `-d`.

If a key is unknown or a value is invalid, the server does not start. The error message identifies
the file and line, or the environment variable. To validate the settings without starting the
server, run `rucket serve --check`.

Write a size as a number of bytes or with a unit, as in `65536` or `"64KiB"`. KiB, MiB, GiB and TiB
are powers of 1,024, and units such as kB and MB are powers of 1,000. A duration can also have a
unit, as in `"30s"`, `"12h"`, `"7d"` or `"1h30m"`.

## The first ten

Most servers need only these ten settings:

```toml
{EXAMPLES[""]}```

A [cluster](#cluster) and [replication between regions](#geo) each need three more settings.
"""
_COMMON_HEAD: Final = """\
## Common settings

These settings cover a typical production deployment. All others are [advanced](#advanced-settings).
"""
_ADVANCED_HEAD: Final = """\
## Advanced settings

These settings tune limits and enable optional features. Keep their defaults unless a guide or an
alert recommends a change.
"""
_COMMON: Final = {
    "server": "bind region profile workers domains public_url tls_cert tls_key admin_networks "
    "proxy_networks",
    "storage": "data_dir finish_upgrades",
    "storage.devices": "*",
    "storage.encryption": "enabled key_file",
    "machine": "disks",
    "auth": "access_key secret_key allow_weak_keys",
    "console": "*",
    "metrics": "*",
    "logging": "*",
    "cluster": "node_id peers bind secret discover expect_nodes location placement",
    "geo": "regions bind secret",
    "backup": "target interval_s keep url access_key secret_key region",
}
"""The names of the common settings in each section, or `*` for the whole section."""

_UNITS: Final = {
    "_requests_per_s": "requests per second",
    "_bytes_per_s": "bytes per second",
    "_bytes_per_s_min": "bytes per second",
    "_bytes": "bytes",
    "_bytes_max": "bytes",
    "_days": "days",
    "_ms": "milliseconds",
    "_s": "seconds",
}
_SIZES: Final = [(1024**4, "TiB"), (1024**3, "GiB"), (1024**2, "MiB"), (1024, "KiB")]


def page() -> str:
    """The page as it should be."""
    lines = [_HEAD]
    for head, advanced in ((_COMMON_HEAD, False), (_ADVANCED_HEAD, True)):
        lines.append(head)
        for header, model in _models(Settings, ""):
            lines += _section(header, model, advanced=advanced)
    return "\n".join(lines)


def environment_of(text: str) -> dict[str, str]:
    """The variables that say the same as a configuration."""
    return dict(_variables(tomllib.loads(text), ""))


def secrets(model: type[BaseModel] = Settings) -> set[str]:
    """Names of the settings that the server keeps secret, in whatever section."""
    found = set()
    for name, field in model.model_fields.items():
        if table := _table(field):
            found |= secrets(table)
        elif SecretStr in {field.annotation, *get_args(field.annotation)}:
            found.add(name)
    return found


def _variables(values: dict[str, Any], above: str) -> Iterator[tuple[str, str]]:
    for name, value in values.items():
        variable = above + name.upper()
        if isinstance(value, dict):
            yield from _variables(value, variable + ENVIRONMENT_DELIMITER)
        else:
            yield (
                ENVIRONMENT_PREFIX + variable,
                value if isinstance(value, str) else json.dumps(value),
            )


def _models(model: type[BaseModel], above: str) -> Iterator[tuple[str, type[BaseModel]]]:
    """Yields the TOML header and the model of each section, followed by its subsections."""
    for name, field in model.model_fields.items():
        if table := _table(field):
            section = above + name
            is_list = get_origin(field.annotation) is tuple
            yield f"[[{section}]]" if is_list else f"[{section}]", table
            yield from _models(table, f"{section}.")


def _section(header: str, model: type[BaseModel], *, advanced: bool) -> Iterator[str]:
    """Yields the lines for either the common or the advanced settings of a section."""
    section = header.strip("[]")
    fields = {name: field for name, field in model.model_fields.items() if not _table(field)}
    listed = _COMMON.get(section, "")
    common = fields if listed == "*" else {name: fields[name] for name in listed.split()}
    others = {name: field for name, field in fields.items() if name not in common}
    if not (shown := others if advanced else common):
        return
    is_continuation = advanced and bool(common)
    yield f"### `{header}`{', advanced' if is_continuation else ''}\n"
    yield "| Setting | Value | Default | Description |\n|---|---|---|---|"
    descriptions = _descriptions(model)
    for name, field in shown.items():
        cells = (f"`{name}`", _kind(name, field), _default(name, field), descriptions[name])
        yield f"| {' | '.join(cells)} |"
    if others and not advanced:
        yield f"\nThis section also has [advanced settings](#{section.replace('.', '')}-advanced)."
    if not is_continuation and (example := EXAMPLES.get(section)):
        yield f"\n```toml\n{example}```\n```sh"
        for variable, value in environment_of(example).items():
            yield f"{variable}={shlex.quote(value)}"
        yield "```"
    yield ""


def _table(field: FieldInfo) -> type[BaseModel] | None:
    """The section that a field is, or is a list of."""
    kinds = (field.annotation, *get_args(field.annotation))
    return next((k for k in kinds if isinstance(k, type) and issubclass(k, BaseModel)), None)


def _descriptions(model: type[BaseModel]) -> dict[str, str]:
    _, _, attributes = (inspect.getdoc(model) or "").partition("Attributes:\n")
    base = model.__bases__[0]
    described = {} if base is BaseModel else _descriptions(base)
    for name, text in re.findall(r"^    (\w+): (.*(?:\n      .*)*)", attributes, re.MULTILINE):
        words = " ".join(text.split()).replace("``", "`").rstrip(".").replace("|", "\\|")
        described[name] = words[0].upper() + words[1:]
    for name, field in model.model_fields.items():
        if field.description:
            described[name] = field.description.rstrip(".")
    return described


def _unit(name: str) -> str:
    return next((unit for end, unit in _UNITS.items() if name.endswith(end)), "")


def _amount(name: str, value: float) -> str:
    """A number for people: sizes in the largest unit that it is a multiple of."""
    if "bytes" in _unit(name):
        for size, unit in _SIZES:
            if value and value % size == 0:
                return f"{value // size:,} {unit}"
    return f"{value:,g}" if value < 1e6 else f"{round(value):,}"


def _kind(name: str, field: FieldInfo) -> str:
    """What a setting takes."""
    annotation = field.annotation
    if get_origin(annotation) in {Union, types.UnionType}:
        annotation = next(kind for kind in get_args(annotation) if kind is not type(None))
    if get_origin(annotation) is Annotated:
        annotation = get_args(annotation)[0]
    if get_origin(annotation) is Literal:
        return ", ".join(f"`{value}`" for value in get_args(annotation))
    if get_origin(annotation) is tuple:
        return "list"
    if get_origin(annotation) is types.UnionType:
        return "text or table"
    if get_origin(annotation) is dict:
        return "table"
    assert isinstance(annotation, type)
    if issubclass(annotation, enum.Enum):
        return ", ".join(f"`{member.value}`" for member in annotation)
    if annotation in {int, float}:
        return f"{_unit(name) or 'number'}, {_limits(name, field)}"
    return {bool: "`true`, `false`", SecretStr: "text, secret", Path: "path", str: "text"}[
        annotation
    ]


def _limits(name: str, field: FieldInfo) -> str:
    limits = {
        limit: getattr(constraint, limit)
        for constraint in field.metadata
        for limit in ("gt", "ge", "le")
        if hasattr(constraint, limit)
    }
    least = (
        _amount(name, limits["ge"]) if "ge" in limits else f"above {_amount(name, limits['gt'])}"
    )
    return f"{least} to {_amount(name, limits['le'])}"


def _default(name: str, field: FieldInfo) -> str:
    default = field.default
    if default is PydanticUndefined:
        return "" if field.default_factory else "*required*"
    if isinstance(default, SecretStr):
        default = default.get_secret_value()
    if isinstance(default, tuple):
        default = tuple(
            one.get_secret_value() if isinstance(one, SecretStr) else one for one in default
        )
    if default is None or default in ("", ()):
        return ""
    if isinstance(default, bool):
        return f"`{str(default).lower()}`"
    if isinstance(default, int | float):
        return _amount(name, default)
    return f"`{json.dumps(default) if isinstance(default, tuple) else default}`"


if __name__ == "__main__":
    PAGE.write_text(page())
