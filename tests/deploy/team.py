"""A stack that has an application team's account, as in docs/guides/application-keys.md."""

import pytest
from botocore.exceptions import ClientError

from tests.deploy.project import region, s3_client

ACCOUNT = {"name": "media-team", "quota_bytes": "500GiB"}


class TeamStack:
    """Deploys the account, and checks what later updates do to the team's resources."""

    def __init__(self, project):
        self._project = project
        self._eu = region("eu", s3_region="eu-central-1")
        project.declare({"regions": [self._eu], "users": [ACCOUNT], "buckets": [{"name": "old"}]})
        project.run("up")
        self.outputs = project.regions()["eu"]

    def assert_up_leaves_the_team_alone(self, key):
        """`key` belongs to the team's user, which may use the objects of `thumbnails`."""
        project, app = self._project, s3_client(self.outputs, key)
        app.put_object(Bucket="thumbnails", Key="a", Body=b"1")
        with pytest.raises(ClientError, match="AccessDenied"):
            app.put_object(Bucket="old", Key="a", Body=b"1")

        project.declare({"regions": [self._eu], "users": [ACCOUNT]})
        update = project.run("up")
        project.declare({"regions": [self._eu]})
        refused = project.run("up", expect=1)

        assert "thumbnail" not in update.all
        assert "media-team" in refused.err
        assert app.get_object(Bucket="thumbnails", Key="a")["Body"].read() == b"1"
        owner = s3_client(self.outputs, *self.outputs["users"]["media-team"])
        owner.delete_object(Bucket="thumbnails", Key="a")
