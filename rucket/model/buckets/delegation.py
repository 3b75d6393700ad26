"""The stored identity on whose behalf a background job acts."""

from __future__ import annotations

from rucket.model.buckets.configurations import Configuration

StoredPolicies = tuple[tuple[str, bytes], ...]
"""The name and the document of each policy."""

Revocable = tuple[str, str, int]
"""The scope and the name of a session revocation, and the timestamp after which it applies."""


class Delegator(Configuration, frozen=True):
    """The person or workload behind a role session or a single sign-on session.

    Attributes:
        user_id: The canonical ID of the user, if the session began with an access key.
        issuer, names: The token's issuer, and the names by which its subject can be revoked.
        seen_hlc: The timestamp of the subject's newest revocation at the time of the request.
    """

    user_id: str = ""
    issuer: str = ""
    names: tuple[str, ...] = ()
    seen_hlc: int = 0


class Delegation(Configuration, frozen=True):
    """A user or role, with the restrictions of the request that set up the work.

    Attributes:
        arn: The identity's ARN at the time of the request, for messages.
        principal_id: The ID of the user or role. For a temporary role, the ID of its account.
        is_passed: Whether the requester passed this role to the server.
        service_key_id: The service key whose current policy restricts the user, if any.
        temporary_role: The name of the role of a single sign-on session that assumed no IAM role.
        policy_ids, group_ids: The managed policies and the groups of the temporary role.
        limits: The layers of session policies.
        conditions: The values of the condition keys that describe the connection and the session.
        delegator: Who had assumed the role. None for a user and for a passed role.
        revocations: The revocations that would have ended the requester's session.
    """

    arn: str
    principal_id: str
    is_role: bool = False
    is_passed: bool = False
    session_name: str = ""
    service_key_id: str = ""
    temporary_role: str = ""
    policy_ids: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()
    limits: tuple[StoredPolicies, ...] = ()
    conditions: tuple[tuple[str, tuple[str, ...]], ...] = ()
    delegator: Delegator | None = None
    revocations: tuple[Revocable, ...] = ()
