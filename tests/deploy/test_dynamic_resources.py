"""A Python program declares a dynamic resource, without importing Rucket."""

from tests.deploy.project import STACK

PROGRAM = """
import pulumi
from pulumi.dynamic import CreateResult, Resource, ResourceProvider

class Provider(ResourceProvider):
    def create(self, props):
        return CreateResult(f"note-{props['text']}", {})

class Note(Resource):
    pass

pulumi.export("id", Note(Provider(), "note", {"text": "one"}).id)
"""


def test_the_installed_pulumi_creates_a_dynamic_resource(project):
    (project.infra / "__main__.py").write_text(PROGRAM)
    (project.infra / f"Pulumi.{STACK}.yaml").write_text("config: {}\n")

    assert '"note-one"' in project.pulumi("up", "--yes", "--skip-preview").out
