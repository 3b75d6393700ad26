"""Stores users as the releases before cluster version 4 did, in one record each."""

import pytest

from rucket.service.commits import committed, new_commit_id
from rucket.service.identity import iam, iam_commits, user_administration
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION, cluster_version
from rucket.state.commands import CreateIamUser, PutUser
from rucket.state.regions.entities import supports_entities
from tests.unit.fakes import FakeCommits

WHOLE_RECORDS = 3
"""The last cluster version in which a user is one record."""


@pytest.fixture
def whole_user_records(monkeypatch):
    has_legacy_readers = iam_commits.has_legacy_readers
    commit_change, commit = user_administration.commit_user_change, FakeCommits.commit

    async def commit_whole_user(context, before, after, *others):
        if context.index.read(supports_entities):
            return await commit_change(context, before, after, *others)
        committed(await context.commits.commit(PutUser(new_commit_id(context), after)))
        return True

    async def commit_old_command(self, command):
        if isinstance(command, CreateIamUser) and not self._index.read(supports_entities):
            command = PutUser(command.commit_id, command.user, must_be_new=True)
        return await commit(self, command)

    def has_readers(settings, snapshot):
        is_upgraded = cluster_version(snapshot) >= PREVIOUS_CLUSTER_VERSION
        return is_upgraded and has_legacy_readers(settings, snapshot)

    for module in (iam, user_administration):
        monkeypatch.setattr(module, "commit_user_change", commit_whole_user)
    monkeypatch.setattr(iam_commits, "has_legacy_readers", has_readers)
    monkeypatch.setattr(FakeCommits, "commit", commit_old_command)
