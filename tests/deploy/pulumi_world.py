"""Runs the edits of `tests.support.stack_edits` with Pulumi and real servers."""

import json
import shlex
import shutil
from contextlib import ExitStack, contextmanager

import boto3
import httpx
from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.provider.erasure import CONSENT
from rucket_platform.provider.plan.items import CONTENTS
from rucket_platform.provider.regions.credentials import generated_pair
from rucket_platform.wait import wait_until
from tests.deploy.project import s3_client
from tests.deploy.resource_options import set_option
from tests.support.stack_edits import Editor, Outcome

_WAIT_S_MAX = 120


class PulumiWorld:
    """A project on any substrate.

    Args:
        base: A topology whose regions have no contents.
    """

    accidents = ("down", "partial_destroy", "stale_state", "manual_key", "option")

    def __init__(self, project, terminal, base):
        self._project, self._terminal, self._base = project, terminal, base
        self._nodes = {region["name"]: region for region in base["regions"]}
        self.regions = tuple(self._nodes)
        self._outputs = {}
        self._state = project.state / "pulumi" / "state"
        self._backup = project.directory / "state-backup"

    def run(self, command, topology, variables, *, is_interrupted=False, option=None):
        assert not is_interrupted
        regions = [self._nodes[region["name"]] | region for region in topology["regions"]]
        for region in regions if not topology["replicate"] else ():
            if "nodes" in region:
                region["nodes"] = [_without(node, "geo_port") for node in region["nodes"]]
        self._project.declare({**self._base, **topology, "regions": regions})
        if option is not None:
            return Outcome(self._up_with(option))
        variables = {CONSENT: "yes", **variables}
        settings = " ".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())
        text = self._terminal.type(f"{settings} make -s {command} 2>&1 || echo FAILED").out
        is_done = not text.endswith("FAILED\n")
        if is_done and command == "up":
            outputs = self._terminal.type("make -s outputs SHOW_SECRETS=1").out
            self._outputs = json.loads(outputs)["regions"]
        return Outcome(text, is_done, "is up to date" in text)

    def _up_with(self, option):
        up, contents = "pulumi up --yes --skip-preview", "'**:Contents::*'"
        line = {
            "target": f"{up} --target {contents}",
            "target_variable": f"PULUMI_OPTION_TARGET='**:ChangeCheck::*,**:Removals::*' {up}",
            "exclude": f"{up} --exclude {contents}",
            "exclude_variable": f"PULUMI_OPTION_EXCLUDE={contents} {up}",
            "no_consent": f"{CONSENT}= {up}",
        }.get(option, up)
        with self._prepared_for(option):
            return self._type_in_project(f"export {CONSENT}=yes; {line} 2>&1 || true")

    @contextmanager
    def _prepared_for(self, option):
        with ExitStack() as undo:
            if option in ("protect", "retainOnDelete"):
                self._set_in_state(option, is_set=True)
                undo.callback(self._set_in_state, option, is_set=False)
            elif option == "ignore_changes":
                program = self._project.infra / "__main__.py"
                undo.callback(program.write_text, program.read_text())
                set_option(self._project, "ignore_changes=['items']")
            elif option == "state_delete":
                # The contents of one region can depend on those of another.
                while urn := self._urn_of_contents():
                    self._type_in_project(f"pulumi state delete --yes --target-dependents {urn}")
            yield

    def _urn_of_contents(self):
        """Return the URN of any region's contents, quoted for the shell."""
        state = json.loads(self._type_in_project("pulumi stack export"))["deployment"]
        urns = (shlex.quote(it["urn"]) for it in state["resources"] if it["type"] == CONTENTS)
        return next(urns, None)

    def _set_in_state(self, option, *, is_set):
        state = json.loads(self._type_in_project("pulumi stack export"))
        for resource in state["deployment"]["resources"]:
            if resource["type"] == CONTENTS:
                resource[option] = is_set
        (file := self._project.directory / "edited-state.json").write_text(json.dumps(state))
        self._type_in_project(f"pulumi stack import --file {shlex.quote(str(file))}")

    def _type_in_project(self, line):
        return self._terminal.type(f'(eval "$(make -s env)" && cd infra && {{ {line}; }})').out

    def down(self, *, is_partial):
        if not is_partial:
            self._terminal.type("make -s down")
            return
        pulumi = '(eval "$(make -s env)" && cd infra && pulumi --non-interactive {})'.format
        self._terminal.type(pulumi(f"state protect --yes {self._urn_of_contents()}"))
        self._terminal.type(pulumi("destroy --yes --skip-preview --exclude-protected"))
        self._terminal.type(pulumi("state unprotect --yes --all"))
        self._terminal.type("make -s up")

    def save_state(self):
        shutil.rmtree(self._backup, ignore_errors=True)
        shutil.copytree(self._state, self._backup)

    def restore_state(self):
        shutil.rmtree(self._state)
        shutil.copytree(self._backup, self._state)

    def put(self, region, bucket, key, replicas):
        s3_client(self._outputs[region]).put_object(Bucket=bucket, Key=key, Body=key.encode())
        wait_until(
            lambda: all(self.has(each, bucket, key) for each in replicas),
            timeout_s=_WAIT_S_MAX,
            description="the replicas",
        )

    def has(self, region, bucket, key):
        try:
            found = s3_client(self._outputs[region]).get_object(Bucket=bucket, Key=key)
        except ClientError as error:
            _require_code(error, "NoSuchBucket", "NoSuchKey")
            return False
        return found["Body"].read() == key.encode()

    def keys(self, region, user):
        found = self._outputs[region]["users"][user]
        # The tools of 0.7.0 and earlier print only the list of keys.
        return found if isinstance(found, list) else found["access_keys"]

    def add_key(self, region, user):
        found = self._outputs[region]
        endpoint, pair = found["endpoints"][0], (found["access_key_id"], found["secret_access_key"])
        admin = AdminClient(Connection(endpoint, found["s3_region"], *pair))
        if admin.find_user(user) is not None:
            admin.create_access_key(user, AccessKeyPair(**(key := generated_pair())))
            return key
        session = boto3.Session(*pair, region_name=found["s3_region"])
        key = session.client("iam", endpoint_url=endpoint).create_access_key(UserName=user)
        key = key["AccessKey"]
        return {"access_key_id": key["AccessKeyId"], "secret_access_key": key["SecretAccessKey"]}

    def accepts(self, region, key):
        try:
            s3_client(self._outputs[region], key).list_buckets()
        except ClientError as error:
            _require_code(error, "InvalidAccessKeyId")
            return False
        return True

    def is_public(self, region, bucket):
        client = s3_client(self._outputs[region])
        if bucket == "scratch":  # This bucket must stay empty.
            try:
                return client.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
            except ClientError as error:
                _require_code(error, "NoSuchBucketPolicy")
                return False
        client.put_object(Bucket=bucket, Key="probe", Body=b"")
        url = f"{self._outputs[region]['endpoints'][0]}/{bucket}/probe"
        return httpx.get(url, trust_env=False).is_success


class LocalWorld(PulumiWorld):
    """Single servers on this machine, which can also lose their disks and their state."""

    accidents = (*PulumiWorld.accidents, "lose_disk", "lose_state")

    def lose_disk(self, region):
        self._project.kill_node(region, f"{region}-1")
        shutil.rmtree(self._project.node_directory(region, f"{region}-1") / "data")

    def lose_state(self):
        for region in self._outputs:
            self._project.kill_node(region, f"{region}-1")
        shutil.rmtree(self._project.state / "pulumi")


def _without(fields, name):
    return {key: value for key, value in fields.items() if key != name}


def _require_code(error, *codes):
    if error.response["Error"]["Code"] not in codes:
        raise error


def edit(world, seed, steps, **options):
    """Run steps, each of which is a pair of an accident and edits, or () for a random step."""
    editor = Editor(world, seed, **options)
    try:
        editor.start()
        for step in steps:
            editor.step(*step)
    except AssertionError as error:
        error.add_note("\n".join([f"seed {seed}", *editor.log]))
        raise


EVERY_SUBSTRATE = (
    (None, ["remove_bucket", "rotate"]),
    ("down", ["remove_user", "make_private"]),
    ("option", []),
    ("manual_key", ["remove_user"]),
)
"""Steps that read the ledger and the servers in each way that differs between substrates."""
