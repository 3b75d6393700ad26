"""restic, a Docker registry, OpenTofu and Delta Lake, each configured for one region.

Every program has static keys and an explicit endpoint, and may not query an instance's metadata.
"""

import hashlib
import json
import random
import shutil
from pathlib import Path

import httpx

from tests.clients.command_line import CommandLine
from tests.clients.file_trees import MIB
from tests.support.polling import wait_until
from tests.support.server import LOOPBACK, ROOT, free_ports

BUCKETS = ("backups", "images", "state", "tables")

_HERE = Path(__file__).parent
_MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"


def _command_line(program, server, home, **variables):
    home.mkdir(parents=True)
    environment = {
        "AWS_ACCESS_KEY_ID": ROOT.access_key,
        "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
        "AWS_REGION": server.region,
        "AWS_DEFAULT_REGION": server.region,
        "AWS_ENDPOINT_URL": server.endpoint,
        **variables,
    }
    return CommandLine([str(word) for word in program], home, environment)


def content_of(name, size_bytes):
    return random.Random(name).randbytes(size_bytes)


def _digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


class Restic:
    """A repository with one snapshot for each name."""

    def __init__(self, program, server, home):
        self.command = _command_line(
            [*program, "--no-cache", "-o", "s3.bucket-lookup=path"],
            server,
            home,
            RESTIC_REPOSITORY=f"s3:{server.endpoint}/backups",
            RESTIC_PASSWORD="correct horse",
        )

    def back_up(self, name):
        (self.command.home / name).write_bytes(content_of(name, 3 * MIB))
        self.command.run("backup", "--tag", name, name)

    def verified_names(self):
        """Checks the repository, and restores every snapshot."""
        self.command.run("check", "--read-data")
        snapshots = json.loads(self.command.run("snapshots", "--no-lock", "--json").text)
        for snapshot in snapshots:
            (name,) = snapshot["tags"]
            restored = self.command.run("dump", "--no-lock", snapshot["id"], f"/{name}").stdout
            assert restored == content_of(name, 3 * MIB)
        return sorted(snapshot["tags"][0] for snapshot in snapshots)


class Registry:
    """A running registry, and a client of its HTTP API. Each name is a tag of one image."""

    def __init__(self, program, server, home, stack):
        (port,), config = free_ports(1), home / "config.yml"
        command = _command_line([program, "serve", config], server, home)
        s3 = {
            "bucket": "images",
            "region": server.region,
            "regionendpoint": server.endpoint,
            "accesskey": ROOT.access_key,
            "secretkey": ROOT.secret_key,
            "secure": False,
        }
        settings = {
            "version": "0.1",
            "log": {"level": "error", "accesslog": {"disabled": True}},
            "http": {"addr": f"{LOOPBACK}:{port}", "secret": "for-this-test"},
            "storage": {"s3": s3, "maintenance": {"uploadpurging": {"enabled": False}}},
        }
        config.write_text(json.dumps(settings))
        process = stack.enter_context(command.start(cwd=home))
        stack.callback(process.kill)
        url = f"http://{LOOPBACK}:{port}/v2"
        client = httpx.Client(base_url=url, trust_env=False, follow_redirects=True, timeout=120)
        self._http = stack.enter_context(client)
        wait_until(lambda: self._http.get("/").is_success, retry_on=httpx.TransportError)

    def push(self, name):
        layer = self._push_blob(content_of(name, 11 * MIB), "layer.v1.tar")
        config = self._push_blob(
            json.dumps({"os": "linux", "name": name}).encode(), "config.v1+json"
        )
        manifest = {"schemaVersion": 2, "config": config, "layers": [layer]}
        headers = {"content-type": _MANIFEST_TYPE}
        url = f"/app/manifests/{name}"
        self._http.put(url, content=json.dumps(manifest), headers=headers).raise_for_status()

    def _push_blob(self, data, kind):
        location = self._http.post("/app/blobs/uploads/").raise_for_status().headers["location"]
        location = self._http.patch(location, content=data).raise_for_status().headers["location"]
        self._http.put(f"{location}&digest={_digest(data)}").raise_for_status()
        media_type = f"application/vnd.oci.image.{kind}"
        return {"mediaType": media_type, "digest": _digest(data), "size": len(data)}

    def verified_names(self):
        """Pulls every tag."""
        names = self._get("tags/list").json()["tags"]
        for name in names:
            manifest = self._get(f"manifests/{name}").json()
            assert self._get(f"blobs/{manifest['config']['digest']}").json()["name"] == name
            layer = self._get(f"blobs/{manifest['layers'][0]['digest']}").content
            assert layer == content_of(name, 11 * MIB)
        return sorted(names)

    def _get(self, path):
        return self._http.get(f"/app/{path}", headers={"accept": _MANIFEST_TYPE}).raise_for_status()


class OpenTofu:
    """A state with one resource for each name.

    Args:
        marker: A path that exists while any run creates a resource.
    """

    def __init__(self, program, server, home, marker):
        variables = {"CHECKPOINT_DISABLE": "1", "TF_CLI_ARGS": "-no-color", "TF_INPUT": "0"}
        self._command = _command_line(
            [program], server, home, TF_VAR_marker=str(marker), **variables
        )
        shutil.copy(_HERE / "main.tf", home)
        self._command.run("init")

    def create(self, name, lock_timeout="0s"):
        target = f'-target=terraform_data.item["{name}"]'
        options = f"-var=name={name}", target, f"-lock-timeout={lock_timeout}"
        self._command.run("apply", "-auto-approve", *options)

    def state(self):
        return json.loads(self._command.run("state", "pull").text)

    def verified_names(self):
        (resource,) = self.state()["resources"]
        assert not any("status" in instance for instance in resource["instances"])
        return sorted(instance["index_key"] for instance in resource["instances"])


class DeltaLake:
    """A table with one commit for each number."""

    def __init__(self, python, server, home):
        self._command = _command_line([*python, _HERE / "delta_table.py"], server, home)

    def append(self, *numbers):
        self._command.run("append", *map(str, numbers))

    def verified_numbers(self):
        table = json.loads(self._command.run("read").text)
        assert table["version"] == len(table["numbers"]) - 1
        return table["numbers"]
