"""`rucketctl watch` as a process, and its configuration."""

import json
import os
import random
import shutil
from contextlib import suppress

import msgspec
import psutil
import pytest

from rucket_platform.errors import TargetError
from rucket_platform.image.packages import canary_files
from rucket_platform.watch.__main__ import main
from rucket_platform.watch.config import parse_config
from tests.support.canary_process import DELETED, running_canary

_REGION = {
    "name": "eu",
    "endpoints": ["http://127.0.0.1:1"],
    "access_key": "a",
    "secret_key": "s3cret",
}
_CONFIG = {"bucket": "probes", "regions": [_REGION]}


@pytest.mark.slow
def test_a_loss_is_found_after_the_canary_was_killed(target, s3, tmp_path):
    environment = {key: value for key, value in os.environ.items() if not key.startswith("AWS_")}
    environment["AWS_ACCESS_KEY_ID"] = target.accounts[0].access_key_id
    environment["AWS_SECRET_ACCESS_KEY"] = target.accounts[0].secret_access_key
    environment["AWS_CONFIG_FILE"] = os.devnull
    command = ["-m", "rucket_platform.ctl", "watch", "--endpoint", target.endpoint]
    with running_canary(command, tmp_path, DELETED % "default", env=environment) as process:
        assert psutil.Process(process.pid).memory_info().rss < 100 * 2**20
    file = tmp_path / "state" / "manifest.json"
    manifest = json.loads(file.read_text())
    name = manifest["entries"][0]["name"]
    s3.delete_object(Bucket="rucket-canary", Key=f"canary/{manifest['instance']}/{name}")

    lost = 'rucket_canary_damaged_objects{kind="lost",region="renamed"}'
    with running_canary([*command, "--name=renamed"], tmp_path, lost, env=environment) as process:
        process.terminate()
        assert process.wait() == 0

    entries = json.loads(file.read_text())["entries"]
    assert [entry["name"] for entry in entries if "damage" in entry] == [name]


def test_the_shipped_modules_run_with_the_dependencies_of_the_server(config, tmp_path):
    for name, source in canary_files().items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, tmp_path / name)
    (tmp_path / "config.json").write_bytes(msgspec.json.encode(config))
    program = f"""
import sys
sys.path.insert(0, {str(tmp_path)!r})
sys.modules |= dict.fromkeys(("boto3", "botocore", "httpx", "psutil", "pulumi", "yaml"))
from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.watch.__main__ import main
assert ssl_context_for(None).check_hostname
main()
"""
    with (
        (tmp_path / "config.json").open() as file,
        running_canary(["-c", program, "--config=-"], tmp_path, DELETED % "eu", stdin=file),
    ):
        assert config.regions[0].secret_key not in (tmp_path / "state/manifest.json").read_text()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"bucket": "a/b"}, "bucket"),
        ({"prefix": "a/../"}, "plain relative path"),
        ({"regions": []}, "regions"),
        ({"regions": [_REGION, _REGION]}, "unique name"),
        ({"regions": [{**_REGION, "endpoints": ["http://a:s3cret@b"]}]}, "must be a URL"),
        ({"regions": [{**_REGION, "authority": "ca.pem"}]}, "PEM"),
        ({"directions": [["eu", "us"]]}, "two different regions"),
        ({"direction": []}, "unknown field"),
    ],
)
def test_an_invalid_configuration_is_explained_without_its_secrets(changes, message):
    with pytest.raises(TargetError, match=message) as error:
        parse_config(json.dumps(_CONFIG | changes).encode(), "the file")
    assert "s3cret" not in str(error.value)


def test_only_an_endpoint_can_be_given_a_name(capsys):
    assert main(["--config=missing.json", "--name=eu"]) != 0
    assert "--name cannot be combined with --config" in capsys.readouterr().err


def test_a_configuration_from_windows_is_accepted_and_a_damaged_one_never_crashes():
    content = json.dumps(_CONFIG, indent=1).replace("\n", "\r\n").encode("utf-8-sig")
    assert parse_config(content, "the file").bucket == "probes"
    generator = random.Random(1)
    for _ in range(2000):
        damaged = bytearray(content)
        damaged[generator.randrange(len(content))] = generator.randrange(256)
        with suppress(TargetError):
            assert len(parse_config(bytes(damaged), "the file").regions) == 1
