"""Every command is declared, and every declared property is implemented."""

import msgspec
import pytest

from rucket.model.entities import EntityWrite
from rucket.model.records import BucketState, Content
from rucket.ports.log import LogEntry
from rucket.service.bucket_replication.logged_changes import PositionNote, logged_change
from rucket.state import commands
from rucket.state.changes import changes_of
from rucket.state.command_properties import PROPERTIES, FullDisk, properties_of
from rucket.state.credentials.key_uses import KEY_USE
from rucket.state.credentials.service_keys import OWNED_KEY
from rucket.state.credentials.session_kinds import REVOCATION
from rucket.state.delivery.events import event_of
from rucket.state.entity_kinds import KINDS
from rucket.state.iam.kinds import INLINE_POLICY, RECORD
from rucket.state.rules.abandoned_blobs import COMMANDS_WITH_NEW_BLOBS
from rucket.state.space_use import consumes_space
from tests.golden.values import COMMANDS


def _commands_with(field):
    return {kind for kind in PROPERTIES if field in kind.__struct_fields__}


def _writing(*kinds, value=b"value"):
    writes = tuple(EntityWrite(kind.key("owner"), value) for kind in kinds)
    return commands.PutEntities(bytes(16), writes)


def test_every_command_has_a_sample():
    assert set(map(type, COMMANDS)) == set(PROPERTIES)


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: type(command).__name__)
def test_every_consumer_handles_the_command_as_declared(command):
    if isinstance(command, commands.MergeVersion):  # Only a restored bucket is sent on.
        assert not changes_of(command, 1)
        command = msgspec.structs.replace(command, bucket=BucketState("bucket", None, 1))
    declared = properties_of(command)
    entry = LogEntry(1, 1, commands.encode_command(command))

    assert bool(changes_of(command, 1)) == declared.reaches_regions
    assert event_of(entry) is None or declared.has_events
    assert logged_change(entry) in (None, PositionNote()) or declared.reaches_targets
    assert declared.has_events or not declared.has_origin
    treatment = FullDisk.REFUSE if consumes_space(command) else FullDisk.ACCEPT
    assert declared.full_disk in (treatment, FullDisk.INSPECT)


def test_a_declared_property_without_an_implementation_is_an_error(monkeypatch):
    command = commands.ClearLeftovers(bytes(16))
    declared = properties_of(command)._replace(reaches_regions=True)
    monkeypatch.setitem(PROPERTIES, type(command), declared)

    with pytest.raises(AssertionError, match="ClearLeftovers declares reaches_regions"):
        changes_of(command, 1)


def test_every_command_that_records_its_region_reaches_the_other_regions():
    assert [kind for kind in _commands_with("region") if not PROPERTIES[kind].reaches_regions] == []


def test_every_command_with_new_blobs_is_checked_for_abandoned_blobs():
    assert _commands_with("blobs_begun_hlc") == set(COMMANDS_WITH_NEW_BLOBS)


@pytest.mark.parametrize("kind", KINDS.values(), ids=lambda kind: kind.name)
def test_a_full_disk_accepts_the_deletion_of_any_entity(kind):
    assert not consumes_space(_writing(kind, value=None))


def test_a_full_disk_accepts_restrictions_but_no_new_identities_or_statistics():
    user = next(each for each in COMMANDS if isinstance(each, commands.PutUser))

    assert not consumes_space(_writing(REVOCATION))
    assert not consumes_space(_writing(INLINE_POLICY))
    assert not consumes_space(msgspec.structs.replace(user, must_be_new=False))
    assert consumes_space(msgspec.structs.replace(user, must_be_new=True))
    assert consumes_space(_writing(INLINE_POLICY, RECORD))
    assert consumes_space(_writing(OWNED_KEY))
    assert consumes_space(_writing(KEY_USE))


def test_a_full_disk_accepts_merged_attributes_and_markers_but_no_merged_version():
    changed = msgspec.structs.replace
    merge = next(each for each in COMMANDS if isinstance(each, commands.MergeVersion))
    version, marker = (changed(merge.metadata, is_delete_marker=each) for each in (False, True))

    assert not consumes_space(changed(merge, metadata=version, content=Content()))
    assert consumes_space(changed(merge, metadata=version, content=Content(inline=b"")))
    assert not consumes_space(changed(merge, metadata=marker, content=Content()))


def test_a_full_disk_does_not_stop_the_upgrade_that_all_requests_wait_for():
    assert not consumes_space(commands.ConvertUsers(bytes(16)))
