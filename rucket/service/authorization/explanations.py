"""Describes authorization decisions in complete sentences."""

from __future__ import annotations

from typing import Final

from rucket.model.denials import Denial
from rucket.service.authorization.decision import DecisionSummary, Reason

_SENTENCES: Final = {
    Reason.POLICY_DENIES: "Statement {statement} of the bucket policy denies it.",
    Reason.BUCKET_OWNER: "The requester owns the bucket.",
    Reason.OBJECT_OWNER: "The requester owns the object.",
    Reason.POLICY_ALLOWS: "Statement {statement} of the bucket policy allows it.",
    Reason.PUBLIC_POLICY_RESTRICTED: (
        "The bucket policy is public, so the RestrictPublicBuckets setting limits access to the "
        "bucket's owner."
    ),
    Reason.BUCKET_ACL: "The bucket's ACL allows it.",
    Reason.OBJECT_ACL: "The object's ACL allows it.",
    Reason.NOT_THE_BUCKETS: (
        "The object belongs to a different account than the bucket, and the object's ACL does not "
        "allow it."
    ),
    Reason.USER_POLICY_DENIES: "Statement {statement} of the policy {policy} denies it.",
    Reason.USER_POLICY_ALLOWS: "Statement {statement} of the policy {policy} allows it.",
    Reason.USER_HAS_NO_POLICY: "No policy of the user or role allows it.",
    Reason.POLICY_IS_OWNERS: "Only the account that owns the bucket can manage the bucket policy.",
    Reason.NOTHING: "Neither the bucket policy nor an ACL allows it.",
    Reason.UPLOAD_INITIATOR: "The requester's account started the upload.",
    Reason.ACCOUNT_ROOT: "The requester is the root user of the account.",
    Reason.NO_IDENTITY_POLICY: "No policy of the user or role allows it.",
    Reason.BOUNDARY_DENIES: "Statement {statement} of the permissions boundary {policy} denies it.",
    Reason.OUTSIDE_BOUNDARY: "The permissions boundary {policy} does not allow it.",
    Reason.SESSION_POLICY_DENIES: (
        "Statement {statement} of the session's or service key's policy denies it."
    ),
    Reason.OUTSIDE_SESSION_POLICY: "The session's or service key's policy does not allow it.",
    Reason.TRUST_POLICY_ALLOWS: "Statement {statement} of the role's trust policy allows it.",
    Reason.TRUST_POLICY_DENIES: "Statement {statement} of the role's trust policy denies it.",
    Reason.NOT_TRUSTED: "The role's trust policy does not allow it.",
    Reason.OWN_SERVICE_KEYS: "The service keys belong to the requester or to its account.",
    Reason.OUTSIDE_ADMIN_NETWORKS: "Admin actions are allowed only from server.admin_networks.",
    Reason.NOT_IN_ROOT_ACCOUNT: "Admin actions are available only in the root user's account.",
}


def explain(reason: str, policy: str, statement: str) -> str:
    """Explains a decision in one sentence. The arguments are fields of a `DecisionSummary`."""
    return _SENTENCES[Reason[reason.upper()]].format(policy=policy, statement=statement)


def denial_of(summary: DecisionSummary) -> Denial:
    """Builds the explanation of a denied request."""
    action, resource, _, reason, policy, statement = summary
    subject = action if resource == "*" else f"{action} on {resource}"
    message = f"Access to {subject} was denied. {explain(reason, policy, statement)}"
    return Denial(action, resource, reason, policy, statement, message)
