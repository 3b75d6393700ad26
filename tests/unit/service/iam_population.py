"""Writes the rows of many IAM users, groups and policies directly, for tests of scale."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from rucket.model.entities import Entity
from rucket.model.records import IamUser, User
from rucket.state.iam import kinds, links, user_facts
from rucket.state.iam.indexing import index_record
from rucket.state.iam.kinds import IamRecord, PolicyVersion, RecordType
from rucket.state.regions.entities import put_entity
from rucket.state.rows import qualified_user_name
from rucket.state.users.user_merging import replace_user

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Transaction

_HLC = 1


def populate(
    transaction: Transaction,
    root_id: str,
    account_id: str,
    user_count: int,
    policy_count: int,
    group_count: int,
) -> None:
    """Adds `user-000000`, `policy-000000`, `group-000000` and so on to a configured account.

    Policy N allows everything on the bucket `bucket-N`. Group N has policy N. User N has policy N
    and is in group N, each modulo the count. The users have no access keys. The authorization epoch
    does not advance, so call this before the first request.
    """
    for number in range(policy_count):
        statement = {"Effect": "Allow", "Action": "s3:*"}
        resources = [f"arn:aws:s3:::bucket-{number}{suffix}" for suffix in ("", "/*")]
        text = json.dumps(
            {"Version": "2012-10-17", "Statement": [{**statement, "Resource": resources}]}
        )
        policy_id, version = _id("ANPA", number), PolicyVersion(1, "0", text.encode(), 0)
        record = IamRecord(RecordType.POLICY, account_id, root_id, 0, f"policy-{number:06}")
        _put(
            transaction,
            kinds.POLICY_VERSION.write(policy_id, version, version.name),
            kinds.DEFAULT_VERSION.write(policy_id, version),
            kinds.RECORD.write(policy_id, record),
        )
        index_record(policy_id, transaction)
    for number in range(group_count):
        group_id, policy_id = _id("AGPA", number), _id("ANPA", number % policy_count)
        record = IamRecord(RecordType.GROUP, account_id, root_id, 0, f"group-{number:06}")
        attachment = kinds.ATTACHMENT.write(group_id, value=True, name=policy_id)
        _put(transaction, attachment, kinds.RECORD.write(group_id, record))
        index_record(group_id, transaction)
    for number in range(user_count):
        user_id, name = _id("AIDA", number), f"user-{number:06}"
        policy_id, group_id = _id("ANPA", number % policy_count), _id("AGPA", number % group_count)
        iam = IamUser(root_id, name, changed_hlc=_HLC)
        user = User(qualified_user_name(account_id, name), user_id, name, created_hlc=_HLC, iam=iam)
        replace_user(None, user, transaction)
        _put(
            transaction,
            user_facts.BASELINE.write(user_id, value=True),
            user_facts.DISPLAY_NAME.write(user_id, name),
            user_facts.PATH.write(user_id, "/"),
            user_facts.USER_NAME.write(user_id, name),
            user_facts.USER_ATTACHMENT.write(user_id, value=True, name=policy_id),
            user_facts.MEMBERSHIP.write(user_id, value=True, name=group_id),
        )
        member = f"{links.USER}/{user_id}"
        own_links = [
            links.name_link(account_id, links.USER, name, _HLC, user_id),
            links.Link(account_id, links.ATTACHED, policy_id, member),
            links.Link(account_id, links.MEMBER, group_id, member),
        ]
        links.replace_links(transaction, user_id, own_links)


def _id(prefix: str, number: int) -> str:
    return f"{prefix}{number:016}"


def _put(transaction: Transaction, *writes: EntityWrite) -> None:
    for write in writes:
        put_entity(transaction, Entity(write.key, write.value, _HLC))
