"""Describes the settings of this node that differ from the store, and how to correct them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.observe.problems.problem_rules import SETTINGS_DIFFER
from rucket.observe.problems.runbooks import RUNBOOKS
from rucket.ports.monitoring import Problem, Runbook, Severity
from rucket.service.identity.namesakes import describe_namesake
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.service.settings_standing import CHANGE_S_MAX
from rucket.state.keys.shared_settings import SEALING_KEY, encrypts_data, kms_key_name, kms_setting

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.service.context import ServiceContext
    from rucket.service.settings_standing import Standing

_RUNBOOK: Final = RUNBOOKS[SETTINGS_DIFFER]
_NAMESAKE_RUNBOOK: Final = Runbook(
    ("Give the user a `canonical_id` or another name in the settings of every node, and restart.",),
    "docs/guides/permissions.md#reusing-the-name-of-a-configured-user",
)
_FAILED_KEY_RUNBOOK: Final = Runbook(
    (
        "Compare storage.encryption.kms_keys in all regions.",
        "In the region with the wrong key, download the objects that were written with that key.",
        "Restart all nodes of that region with the right key, and upload those objects again.",
    ),
    "docs/guides/encryption.md#sse-kms",
)
_KMS_REPLACEMENT: Final = (
    "To replace a key that no object uses, remove the name from every node in one rolling restart, "
    "starting with this node, and add the new key in a second rolling restart."
)
_PLAIN_VALUES: Final = ("audit", "cluster.", "server.", "storage.encryption.enabled")


def settings_problems(
    context: ServiceContext, failed_kms_keys: Iterable[str] = ()
) -> tuple[Problem, ...]:
    """Returns a problem for each setting of this node that is not in force.

    Args:
        failed_kms_keys: The KMS keys that have failed on an object. Such a key closes nothing,
            because the region that wrote the object may be the one with the wrong key.
    """
    guard = guard_of(context)
    standing, contradictions = guard.standing(), guard.contradictions()
    names = {*contradictions, *standing.disproved}
    if standing.is_declared and len(standing.stored.by_node) * 2 > standing.stored.node_count:
        names.update(standing.differing)
    disproved = {*standing.disproved, *[SEALING_KEY] * guard.has_wrong_local_sealing_key()}
    namesakes, node = guard.namesakes(), context.settings.node_name
    subject = f"Node {node}" if node else "This server"
    problems = []
    for name in sorted(names):
        is_refused = name in contradictions
        if is_refused:
            summary = f"{subject} does not serve, because its {name} differs from the store"
        else:
            summary = f"{subject} has a value of {name} that is not in force"
        if name in namesakes:
            description = describe_namesake(namesakes[name])
        elif name in disproved:
            description = _describe_disproof(context, name)
        else:
            description = _describe_difference(context, standing, name, is_refused=is_refused)
        problems.append(
            Problem(
                name=SETTINGS_DIFFER,
                severity=Severity.CRITICAL if is_refused or name in disproved else Severity.WARNING,
                is_confirmed=name not in standing.unchecked or is_refused,
                summary=summary,
                description=description,
                node=node,
                since_ms=None,
                runbook=_NAMESAKE_RUNBOOK if name in namesakes else _RUNBOOK,
            )
        )
    failed = set(map(kms_setting, failed_kms_keys)).intersection(context.settings.shared_values)
    problems.extend(
        Problem(
            name=SETTINGS_DIFFER,
            severity=Severity.CRITICAL,
            is_confirmed=True,
            summary=f"{subject} cannot decrypt objects with its {name}",
            description=(
                "Some objects were encrypted with another key of this name, or their metadata is "
                "damaged. Requests for those objects get 500. This problem is listed until the "
                "node restarts."
            ),
            node=node,
            since_ms=None,
            runbook=_FAILED_KEY_RUNBOOK,
        )
        for name in sorted(failed - names)
    )
    return tuple(problems)


def _describe_disproof(context: ServiceContext, name: str) -> str:
    if name == SEALING_KEY:
        return (
            "The sealing key decrypts none of the stored access keys. Restore the earlier value of "
            "auth.sealing_key, or the file keys/sealing.key if the setting was never used, and "
            "restart. If that key is lost, delete all access keys and service keys as the root "
            "user, remove any declared keys from the settings, and restart every node."
        )
    if name not in context.settings.shared_values:
        return (
            "Objects are encrypted with this KMS key, but the key is not configured. Add the key "
            "again, or delete those objects. Then restart."
        )
    return (
        "The configured key decrypts none of the objects that are encrypted under its name. "
        "Restore the earlier key and restart. If that key is lost, give the new key another name."
    )


def _describe_difference(
    context: ServiceContext, standing: Standing, name: str, *, is_refused: bool
) -> str:
    own, in_force = context.settings.shared_values.get(name), standing.stored.in_force.get(name)
    if name in standing.unchecked and not is_refused:
        return (
            "The node is searching for objects that are encrypted under the name of this key. "
            "Uploads with the key get 503 until the key is in force."
        )
    others = ", ".join(standing.stored.nodes_in_agreement(name)) or "no node"
    if own is None:
        facts = f"The setting is missing here, and is in force as on {others}."
    elif in_force is None:
        facts = "Most nodes do not have this value."
    elif name.startswith(_PLAIN_VALUES):
        facts = f"The value is {own[0].decode()}, but {in_force[0].decode()} is in force."
    else:
        facts = f"Another value is in force, as on {others}."
    if encrypts_data(name) and own and in_force:
        advice = f"{facts} Restart this node with the key that is in force."
        return f"{advice} {_KMS_REPLACEMENT}" if kms_key_name(name) else advice
    advice = (
        "Restart this node with the value that is in force, or change the setting everywhere by "
        "restarting the other nodes one at a time with this node's value."
    )
    if is_refused or name not in standing.outvoted:
        return f"{facts} {advice}"
    minutes = CHANGE_S_MAX // 60
    return f"{facts} {advice} The node stops serving {minutes} minutes after the last change."
