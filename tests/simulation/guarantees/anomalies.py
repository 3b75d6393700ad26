"""The known anomalies of release 0.6.0, and how to recognize each among the breaches of a seed.

No story is written for one of them. `on_release` shows that random seeds find them all.
"""

from __future__ import annotations

import sys

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ABSENT, ACL, DENYING, Kind
from tests.simulation.guarantees.run import run_seeds
from tests.simulation.seeds import parse_seeds

_POLICY_WRITES = {"PutBucketPolicy", "PutUserPolicy"}
_WITHDRAWALS = {
    "update-group-members",
    "set-user-or-group-policy",
    "UntagUser",
    "DeleteBucketPolicy",
}


def _last_change(breach):
    """Queries come last, so the call before them is the change that had no effect."""
    return breach.calls[-2]


def _lost_deletion(breach, is_healthy):
    return (
        breach.rule is Rule.OUTDATED_OBJECT
        and is_healthy
        and _last_change(breach).kind is Kind.DELETE
    )


def _misplaced_acl(breach, is_healthy):
    return (
        breach.rule is Rule.ATTRIBUTE_MISSED
        and is_healthy
        and (_last_change(breach).attribute, _last_change(breach).value) == (ACL, ABSENT)
        and breach.calls[0].region != _last_change(breach).region
    )


def _lost_rollback(breach, _is_healthy):
    return breach.rule is Rule.RESTRICTION_LOST and _last_change(breach).action in _POLICY_WRITES


def _lost_withdrawal(breach, _is_healthy):
    return (
        breach.rule is Rule.RESTRICTION_LOST
        and _last_change(breach).action in _WITHDRAWALS
        and _last_change(breach).value == ABSENT
    )


def _published_by_namesake(breach, is_healthy):
    return breach.rule is Rule.FOREIGN_GRANT and not is_healthy and bool(breach.calls[-1].found)


def _erased_by_deleted_rule(breach, is_healthy):
    rules = [call for call in breach.calls if call.kind is Kind.SET]
    was_deleted = bool(rules) and rules[-1].value == ABSENT
    return breach.rule is Rule.OBJECT_ERASED and was_deleted and not is_healthy


def _destroyed_original(breach, _is_healthy):
    changes = [call for call in breach.calls if call.kind is not Kind.LIST_VERSIONS]
    return breach.rule is Rule.ORIGINAL_DESTROYED and changes[-1].kind is not Kind.SET


def _deny_lost_by_renaming(breach, _is_healthy):
    return (
        breach.rule is Rule.DENY_LOST
        and breach.calls[0].subject != breach.calls[-1].subject
        and any(call.value == DENYING for call in breach.calls)
    )


def _exposed_by_other_region(breach, is_healthy):
    return (
        breach.rule is Rule.DELETED_DATA_EXPOSED
        and is_healthy
        and breach.calls[1].region != _last_change(breach).region
    )


ANOMALIES = {
    "a deletion right after a write in another region has no effect": _lost_deletion,
    "a private ACL lands on the replaced version": _misplaced_acl,
    "the rollback of a policy has no effect": _lost_rollback,
    "the withdrawal of a membership, attachment, tag or policy has no effect": _lost_withdrawal,
    "private objects land in a public bucket of the same name": _published_by_namesake,
    "a deleted expiry rule returns and erases objects": _erased_by_deleted_rule,
    "another region destroys originals after versioning was enabled": _destroyed_original,
    "a Deny stops applying when its bucket is renamed": _deny_lost_by_renaming,
    "publishing through another region exposes deleted data": _exposed_by_other_region,
}


def main(seeds):
    """Runs seeds until each anomaly has appeared. Returns 1 if one of them does not."""
    found = set()
    for seed, result in run_seeds(seeds):
        for breach in result.breaches:
            calls = breach.calls
            is_healthy = bool(calls) and all(
                result.schedule.is_healthy(call.started_s, call.ended_s) for call in calls
            )
            for name, matches in ANOMALIES.items():
                if name not in found and len(calls) > 1 and matches(breach, is_healthy):
                    print(f"Seed {seed} finds that {name}.\n  {breach}", flush=True)
                    found.add(name)
        if len(found) == len(ANOMALIES):
            print(f"Seeds {seeds.start} to {seed} have found all {len(ANOMALIES)} anomalies.")
            return 0
    for name in ANOMALIES.keys() - found:
        print(f"No seed finds that {name}.")
    return 1


if __name__ == "__main__":
    sys.exit(main(parse_seeds(sys.argv[1])))
