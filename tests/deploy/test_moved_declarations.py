"""Moving the declarations of buckets and identities between replicating regions."""

import re

import pytest
from botocore.exceptions import ClientError

from rucket_platform.wait import wait_until
from tests.deploy.project import region, s3_client
from tests.support.server import free_ports

pytestmark = pytest.mark.slow

_ALLOW_S3 = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}],
}
_CONTENTS = {
    "buckets": [{"name": "photos", "force_destroy": True}, {"name": "empty"}],
    "users": [{"name": "alice"}, {"name": "App", "iam": True}],
    "policies": [{"name": "storage", "document": _ALLOW_S3}],
    "groups": [{"name": "apps", "members": ["App"], "policies": ["storage"]}],
}


class Stack:
    """The replicating regions eu and us, of which eu declares the contents at first."""

    def __init__(self, project):
        self._project = project
        self._regions = {name: region(name) for name in ("eu", "us")}
        for declared in self._regions.values():
            (declared["nodes"][0]["geo_port"],) = free_ports(1)
        self.run("up", eu=_CONTENTS, us={})
        self._outputs = project.regions()
        self.users = self._outputs["eu"]["users"]
        self.client("eu").put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")
        wait_until(lambda: self._can_read("us"), timeout_s=120, description="the object to arrive")

    def run(self, command, expect=0, extra=None, **contents):
        regions = [self._regions[name] | declared for name, declared in contents.items()]
        self._project.declare({"replicate": True, "regions": regions})
        return self._project.run(command, expect=expect, extra=extra)

    def client(self, name, user=None):
        return s3_client(self._outputs[name], *self.users.get(user, ()))

    def assert_intact(self, declared_in):
        outputs = self._project.regions()
        for name in outputs:
            assert self._can_read(name)
            self.client(name).head_bucket(Bucket="empty")
            self.client(name, "alice").list_buckets()
        assert outputs[declared_in]["users"] == self.users

    def _can_read(self, name):
        try:
            response = self.client(name, "App").get_object(Bucket="photos", Key="cat.jpg")
        except ClientError:
            return False
        return response["Body"].read() == b"miaow"


def test_moved_contents_are_kept_until_their_last_declaration_is_removed(project):
    stack = Stack(project)

    preview, up = (stack.run(command, eu={}, us=_CONTENTS) for command in ("preview", "up"))

    stack.assert_intact(declared_in="us")
    assert "bucket us-photos would be added to the stack\n" in preview.err
    assert "removed" not in preview.err + up.err
    assert not re.search(r"- (delete|erase|remove) ", preview.err + up.err)
    assert "is up to date" in project.run("preview").out

    up = stack.run("up", eu={}, us={})

    assert "- erase bucket photos in region us (1 versions, 5 bytes)" in up.err
    assert stack.client("us").list_buckets()["Buckets"] == []
    for user in stack.users:
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            stack.client("us", user).list_buckets()


@pytest.mark.parametrize("declared_in", ["eu", "us"])
def test_adding_a_region_back_after_a_refused_removal_deletes_nothing(project, declared_in):
    stack = Stack(project)
    project.kill_node("eu", "eu-1")
    assert "add it back" in stack.run("up", expect=1, us=_CONTENTS).err

    stack.run("up", **{"eu": {}, "us": {}, declared_in: _CONTENTS})

    stack.assert_intact(declared_in)


def test_users_keep_their_keys_when_they_move_out_of_a_removed_region(project):
    stack = Stack(project)

    stack.run("up", us=_CONTENTS)

    stack.assert_intact(declared_in="us")


def test_an_adopted_users_unsaved_key_is_kept_and_reported(project):
    stack = Stack(project)
    (key,) = stack.users["App"]
    (project.node_directory("us", "us-1") / "access-keys.json").unlink()

    up = stack.run("up", us=_CONTENTS)

    assert f"the stack does not manage: {key['access_key_id']}." in up.err
    stack.client("us", "App").list_buckets()


def test_a_dead_region_is_given_up_while_another_region_declares_the_contents(project):
    stack = Stack(project)
    stack.run("up", eu={}, us=_CONTENTS)
    project.kill_node("eu", "eu-1")

    stack.run("up", extra={"RUCKET_LOST_REGIONS": "eu"}, us=_CONTENTS)

    stack.assert_intact(declared_in="us")


def test_an_account_is_deleted_if_all_regions_drop_it_at_once(project):
    stack = Stack(project)
    stack.run("up", eu=_CONTENTS, us={"users": [{"name": "alice"}]})

    stack.run("up", eu={}, us={})

    for name in ("eu", "us"):
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            stack.client(name, "alice").list_buckets()
