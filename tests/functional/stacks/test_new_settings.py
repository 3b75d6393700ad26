"""Adds bucket settings and a stack field to a copy of the source, and uses them as a user would."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

pytestmark = pytest.mark.slow

_SETTINGS = '''
from typing import Annotated, Literal
import msgspec
from rucket.model.buckets.admin_setting import AdminSetting, Exposed
from rucket.model.buckets.configurations import Configuration

Limit = Annotated[int, msgspec.Meta(ge=1, le=4096)]

class Caching(Configuration, frozen=True):
    mode: Annotated[Literal["disk", "memory"], Exposed("Where to cache.", key="cache")]
    max_bytes: Annotated[Limit | None, Exposed("The size.", "cache_bytes", "--size")] = None

class Previews(Configuration, frozen=True):
    """The previews of images."""

    format: Annotated[Literal["png", "jpeg"] | None, Exposed("The format.", option="--as")] = None
    lossless: Annotated[
        bool, Exposed("Keep all details.", option="--lossless", requires=("format", "png"))
    ] = False

NEW = (
    AdminSetting(name="read-cache", document=Caching, noun="cache", command="cache", summary="A."),
    AdminSetting(
        name="previews", document=Previews, noun="previews", command="previews", summary="B.",
        table="previews",
    ),
)
'''
_PLAIN_FIELD = '''
    banner: Annotated[Text, changes.RESTART] = "none"
    """The banner of the node."""
'''
_STACK_PROGRAM = """
import json, sys
from rucket_platform.clients.connection import Connection
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.settings_file.stack_config import read_topology

node = {"name": "a", "port": 9000, "metrics_port": 9001, "banner": "hello"}
bucket = {"name": "stack", "cache": "disk", "cache_bytes": "1KiB"}
bucket["previews"] = {"format": "png", "lossless": True}
stack = {"regions": [{"name": "eu", "nodes": [node]}], "buckets": [bucket]}
(region,) = read_topology(stack).regions
inputs = {"bucket": "stack", **region.buckets[0].settings}
kind = BucketKind(Connection(*sys.argv[1:]))
_, state = kind.create(inputs)
created = kind.read("stack", state, inputs).state
kind.update("stack", created, {"bucket": "stack"})
print(json.dumps([region.nodes[0].banner, created, kind.read("stack", state, inputs).state]))
"""


class _Checkout:
    def __init__(self, root):
        self.root = root
        path = os.pathsep.join(map(str, (root, root / "platform")))
        keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
        self.environment = {"PYTHONPATH": path, "PYTHONSAFEPATH": "1", **keys}

    def text(self, path):
        return (self.root / path).read_text()

    def insert(self, path, line, addition):
        assert self.text(path).count(line) == 1
        (self.root / path).write_text(self.text(path).replace(line, line + addition))

    def python(self, *arguments, status=0):
        result = subprocess.run(
            [sys.executable, *arguments],
            env=os.environ | self.environment,
            cwd=self.root,
            capture_output=True,
            text=True,
            check=False,
        )
        assert status in (None, result.returncode), result.stdout + result.stderr
        return result.stdout + result.stderr

    def admin(self, server, line, status=0):
        command = "-m", "rucket", "admin", *line.split(), "-e", server.endpoint
        return " ".join(self.python(*command, status=status).split())


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    checkout = _Checkout(tmp_path_factory.mktemp("checkout"))
    for folder in ("rucket", "platform/rucket_platform", "docs/generators", "infra/charts"):
        shutil.copytree(REPOSITORY / folder, checkout.root / folder, symlinks=True)
    shutil.copytree(REPOSITORY / "docs/reference", checkout.root / "docs/reference")
    shutil.copy(REPOSITORY / "pyproject.toml", checkout.root)

    # These three files are all that a developer edits.
    (checkout.root / "rucket/model/buckets/new.py").write_text(_SETTINGS)
    table = "rucket/model/bucket_settings.py"
    checkout.insert(table, "import IMPORT\n", "from rucket.model.buckets.new import NEW\n")
    checkout.insert(table, "    COMPRESSION_SETTING,\n", "    *NEW,\n")
    models = "platform/rucket_platform/settings_file/stack_models.py"
    checkout.insert(models, '    never_null = ("devices",)\n', _PLAIN_FIELD)

    for page in ("derived_sources", "settings_page", "reference_pages", "stack_file_page"):
        checkout.python("-m", f"docs.generators.{page}")
    return checkout


@pytest.fixture(scope="module")
def server(checkout):
    bucket = {"name": "declared", "cache": "memory", "cache_bytes": "2KiB"}
    with RucketProcess(
        checkout.root / "server",
        {"server": {"workers": 1}, "declare": {"buckets": [bucket]}},
        command=(sys.executable, "-m", "rucket"),
        environment={"PYTHONPATH": str(checkout.root), "PYTHONSAFEPATH": "1"},
    ) as server:
        yield server


def test_a_new_setting_has_a_declaration_routes_and_commands(checkout, server):
    def is_declared():
        return "memory max bytes 2048" in checkout.admin(server, "cache show declared", None)

    wait_until(is_declared, "the declared bucket exists", 60, 0.5)

    for line, status, output in (
        ("cache set declared disk", 0, "mode disk max bytes 2048"),
        ("cache set declared disk --size 1MiB", 1, "max_bytes: the value must be 1 to 4096"),
        ("cache clear declared", 1, "is declared"),
        ("previews set declared --lossless", 1, "requires the format png"),
        ("previews set declared --lossless --as png", 0, "format png lossless true"),
        ("previews clear declared", 0, "removed the previews of bucket declared"),
    ):
        assert output in checkout.admin(server, line, status)


def test_a_stack_applies_and_removes_a_new_setting_and_reads_a_new_field(checkout, server):
    connection = server.endpoint, server.region, ROOT.access_key, ROOT.secret_key

    banner, created, removed = json.loads(checkout.python("-c", _STACK_PROGRAM, *connection))

    previews = {"format": "png", "lossless": True}
    assert banner == "hello"
    assert created == {
        "bucket": "stack",
        "cache": "disk",
        "cache_bytes": 1024,
        "previews": previews,
    }
    assert (removed.get("cache"), removed.get("cache_bytes")) == (None, None)
    assert not removed.get("previews")


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("docs/reference/admin-api.md", "admin:SetBucketReadCache"),
        ("docs/reference/cli.md", "rucket admin previews set"),
        ("docs/reference/settings.md", "[declare.buckets.previews]"),
        ("docs/reference/stack-file.md", "`regions[].buckets[].cache_bytes`"),
        ("docs/reference/stack-file.md", "`regions[].nodes[].banner`"),
        ("docs/stack.schema.json", "Keep all details."),
        ("infra/charts/rucket/values.schema.json", "cache_bytes"),
    ],
)
def test_the_references_and_schemas_describe_what_is_new(checkout, path, text):
    assert text in checkout.text(path)
