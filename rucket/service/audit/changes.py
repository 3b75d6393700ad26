"""Attaches an audit record to every command that changes an identity or a setting."""

from __future__ import annotations

from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, Protocol, override

import msgspec

from rucket.model.encoding.json_lines import encode_line
from rucket.ports.commits import Commits
from rucket.state import commands
from rucket.state.command_properties import properties_of
from rucket.state.entity_kinds import KINDS
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT
from rucket.state.iam.kinds import IamRecord
from rucket.state.job_controls import JOBS_STREAM

if TYPE_CHECKING:
    from collections.abc import Coroutine, Iterator
    from typing import Any

    from rucket.model.entities import EntityWrite
    from rucket.model.records import Record
    from rucket.policy.requester import Requester


class AuditedRequest(Protocol):
    """A request that is being served while the audit log is on."""

    def authenticated(self, requester: Requester, access_key_id: str) -> None:
        """Records who signed the request."""
        ...

    def issued(self, requester: Requester, access_key_id: str) -> None:
        """Records the temporary credentials that were issued in response to the request."""
        ...

    def opened(self) -> None:
        """Records that the response has become a stream, which may outlive the process."""
        ...

    def describe(self) -> dict[str, object]:
        """Returns the audit fields for the requester, the action, its source and its
        authorization.
        """
        ...


AUDITED_REQUEST: Final[ContextVar[AuditedRequest | None]] = ContextVar("audited", default=None)
"""The request that the current task is serving.

The value is None in background tasks and when auditing is off.
"""

_SERVER_TASK: Final = ContextVar("server_task", default="Maintenance")

_HOUSEKEEPING: Final = (
    commands.ConvertUsers,
    commands.EndStream,
    commands.ForgetGarbage,
    commands.NoteStream,
    commands.RewrapDataKey,
    commands.UpdateSetAsideEvents,
)
"""Routine commands of background jobs, which are recorded only if a request commits them."""

_SAFE_FIELDS: Final = frozenset(
    "name bucket_name owner_id configuration versioning user_name access_key_id is_paused version "
    "user_id address may_vote state is_out maintenance_until_ms action source".split()
)
"""The command fields to copy into an audit record. Other fields may contain secrets."""


@contextmanager
def server_task(name: str) -> Iterator[None]:
    """Names the operation in the records of the changes that the server makes in this block."""
    token = _SERVER_TASK.set(name)
    try:
        yield
    finally:
        _SERVER_TASK.reset(token)


class AuditedCommits(Commits):
    """A `Commits` wrapper that commits a change together with its audit record.

    Args:
        commits: the connection to the node. No wrapper below this one may inspect commands.
        sinks: the names of the sinks that must receive the records.
        region, node_id: identify this node in the records of the server's own changes.
    """

    def __init__(
        self,
        commits: Commits,
        sinks: tuple[str, ...],
        region: str = "",
        node_id: str = "",
    ) -> None:
        self._region = region
        self._node_id = node_id
        self._commits = commits
        self._sinks = sinks

    @override
    def commit(self, command: Record) -> Coroutine[Any, Any, Record]:
        request = AUDITED_REQUEST.get()
        if not _is_change(command) or (request is None and _is_housekeeping(command)):
            return self._commits.commit(command)
        fields = msgspec.structs.asdict(command)
        record = {
            "id": fields["commit_id"].hex(),
            "type": "change",
            **(self._describe_server() if request is None else request.describe()),
            "change": _describe(command, fields),
        }
        audited = commands.Audited(
            fields["commit_id"],
            commands.encode_command(command),
            encode_line(record),
            self._sinks,
        )
        return self._commits.commit(audited)

    def _describe_server(self) -> dict[str, object]:
        """Returns the same fields as `AuditedRequest.describe`, for a change without a request."""
        return {
            "request_id": "",
            "region": self._region,
            "node": self._node_id,
            "actor": {"type": "server", "name": "rucket"},
            "source": dict.fromkeys(("address", "scheme", "tls_version", "user_agent"), ""),
            "request": {"operation": _SERVER_TASK.get(), "method": "", "path": ""},
            "decision": None,
        }

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()


def _is_change(command: Record) -> bool:
    if isinstance(command, commands.NoteStream) and command.name != JOBS_STREAM:
        return False
    return properties_of(command).is_audited


def _is_housekeeping(command: Record) -> bool:
    if isinstance(command, commands.PutEntities):
        kinds = {KINDS[write.key.kind] for write in command.writes} - {CONFIGURED_ACCOUNT}
        return not any(kind.affects_authorization for kind in kinds)
    return isinstance(command, _HOUSEKEEPING)


def _describe(command: Record, fields: dict[str, Any]) -> dict[str, object]:
    described: dict[str, object] = {"command": type(command).__name__}
    described |= {
        name: value for name, value in fields.items() if name in _SAFE_FIELDS and value is not None
    }
    if "writes" in fields:
        described["records"] = [_describe_write(write) for write in fields["writes"]]
    match command:
        case commands.PutUser(user=user) | commands.CreateIamUser(user=user):
            described |= {
                "user_name": user.name,
                "user_id": user.canonical_id,
                "is_disabled": user.is_disabled,
            }
        case commands.PutAccessKey(access_key=key):
            described |= {"user_name": key.user_name, "access_key_id": key.access_key_id}
        case commands.PutBucketConfiguration(document=document):
            described["is_deleted"] = document is None
        case commands.UpdateSetAsideEvents(target=target, names=names, due_ms=due_ms):
            records = [{"name": each.path, "is_deleted": due_ms is None} for each in names]
            described |= {"name": target, "records": records}
        case commands.NoteStream(notes=notes):
            described["records"] = [
                {"name": note.key.decode(), "is_deleted": note.value is None} for note in notes
            ]
        case _:
            pass
    return described


def _describe_write(write: EntityWrite) -> dict[str, object]:
    """Describes an entity write for the audit log.

    Only Booleans and the names of IAM records are included, because other values may be secrets.
    """
    kind = KINDS[write.key.kind]
    described: dict[str, object] = {
        "kind": kind.name,
        "owner": write.key.owner,
        "name": write.key.name,
        "is_deleted": write.value is None,
    }
    value = None if write.value is None else kind.codec.decode(write.value)
    if isinstance(value, bool):
        described["value"] = value
    elif isinstance(value, IamRecord):
        described["value"] = f"{value.type}/{value.name}"
    return described
