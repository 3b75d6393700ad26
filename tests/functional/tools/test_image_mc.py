"""The image's `mc` with the commands of init containers, against a real server."""

from functools import partial

import httpx
import pytest

from tests.support.clients import regional_client
from tests.support.image_mc import run_image_mc
from tests.support.server import ROOT, RucketProcess, free_ports


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    settings = {"server": {"workers": 1, "region": "eu-west-1"}}
    with RucketProcess(tmp_path_factory.mktemp("mc"), settings) as server:
        yield server


@pytest.fixture
def mc(store, tmp_path):
    (tmp_path / "seed").mkdir()
    (tmp_path / "seed/ä b+.html").write_text("hello")
    run = partial(run_image_mc, tmp_path)
    assert run(f"alias set s {store.endpoint} {ROOT.access_key} {ROOT.secret_key}").stderr == ""
    return run


def test_an_init_script_publishes_one_prefix_and_can_run_again(mc, store):
    script = ["mb -p s/site", "anonymous set download s/site/seed/", "cp -r seed seed/ s/site"]
    assert [mc(line).stderr for line in script * 2] == [""] * 6

    with httpx.Client(base_url=store.endpoint, trust_env=False) as stranger:
        page = stranger.get("/site/seed/ä b%2B.html")
        assert (page.text, page.headers["content-type"]) == ("hello", "text/html")
        assert stranger.get("/site/ä b%2B.html").status_code == 403
        assert mc("anonymous set none s/site/seed/").returncode == 0
        assert stranger.get(page.url).status_code == 403


def test_a_copy_of_a_stored_snowball_archive_is_not_extracted(mc, store):
    mc("mb s/archives")
    mc("cp 'seed/ä b+.html' s/archives/a")
    regional_client(store, store.region).copy_object(
        Bucket="archives",
        Key="snowball.tar",
        CopySource="archives/a",
        Metadata={"snowball-auto-extract": "true"},
        MetadataDirective="REPLACE",
    )

    assert mc("cp s/archives/snowball.tar s/archives/copy.tar").stderr == ""


def test_mistakes_fail_with_their_cause(mc, store, tmp_path):
    (tmp_path / "large").write_bytes(bytes(20 * 1024**2))
    mc("mb s/odd")
    mc("cp 'seed/ä b+.html' s/odd/../escaped")

    for line, cause in {
        f"alias set t http://127.0.0.1:{free_ports(1)[0]} key hidden-secret": "unreachable",
        f"alias set t {store.endpoint} {ROOT.access_key} hidden-secret": "SignatureDoesNotMatch",
        "mb --with-lock s/odd": "BucketAlreadyOwnedByYou",
        "mb typo/bucket": "alias typo is unknown",
        "anonymous set everyone s/odd": "not an access level",
        "cp seed s/odd": "--recursive",
        "cp large typo/odd": "starts with an alias",
        "cp large s/missing": "NoSuchBucket",
        "cp --enc-c=hidden-secret large s/odd": "does not support --enc-c",
        "cp -r s/odd/ out": "outside out",
    }.items():
        done = mc(line)
        assert (done.returncode, cause in done.stderr) == (1, True), (line, done.stderr)
        assert "hidden-secret" not in done.stderr
