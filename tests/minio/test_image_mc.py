"""The image's `mc` leaves the same buckets, policies and files as the real `mc`."""

import json
import shlex

from tests.support.clients import boto_client
from tests.support.image_mc import run_image_mc
from tests.support.server import ROOT

_SCRIPT = """
    mb --ignore-existing --with-versioning s/BUCKET
    mb s/BUCKET
    mb s/BUCKET/folder
    cp seed/a.txt s/BUCKET
    cp seed/a.txt s/BUCKET/renamed
    cp seed/a.txt s/BUCKET/folder
    cp seed/a.txt seed/sub/b.json s/BUCKET/two/
    cp --attr "Cache-Control=max-age=90;team=web" seed/a.txt s/BUCKET/attr/
    cp --recursive seed s/BUCKET/r1
    cp --recursive seed/ s/BUCKET/r2
    cp -r ./seed/. s/BUCKET/r3/
    cp -r seed/a.txt seed/sub s/BUCKET/r4/
    cp -r seed/a.txt s/BUCKET/r5
    cp -r . s/BUCKET/r9/
    cp -r ROOT/seed s/BUCKET/r6/
    cp -r ROOT/seed/ s/BUCKET/r7/
    cp seed s/BUCKET
    cp missing s/BUCKET
    cp s/BUCKET/attr/a.txt s/BUCKET/copied
    cp -r s/BUCKET/r2 s/BUCKET/r8/
    cp s/BUCKET/a.txt BUCKET/one.txt
    cp -r s/BUCKET/r2/ BUCKET/contents/
    cp -r s/BUCKET/r2 BUCKET/folder/
    anonymous set public s/BUCKET
    anonymous set download s/BUCKET
    anonymous set none s/BUCKET
    anonymous set download s/BUCKET/r1
    anonymous set upload s/BUCKET/inbox/
    anonymous set public s/BUCKET/r2/
    anonymous set private s/BUCKET/r1
    anonymous set none s/BUCKET
"""


def _facts(s3, directory, bucket):
    facts = {str(path.relative_to(directory / bucket)) for path in (directory / bucket).rglob("*")}
    facts.add(s3.get_bucket_versioning(Bucket=bucket).get("Status"))
    for each in s3.list_objects_v2(Bucket=bucket).get("Contents", ()):
        head = s3.head_object(Bucket=bucket, Key=each["Key"]) if each["Size"] else {}
        fields = (str(head.get(name)) for name in ("ContentType", "CacheControl", "Metadata"))
        facts.add((each["Key"], each["ETag"], *fields))
    try:
        policy = json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])
    except s3.exceptions.ClientError:
        return facts
    return facts | {
        (action, resource.replace(bucket, ""), prefix)
        for each in policy["Statement"]
        for action in each["Action"]
        for resource in each["Resource"]
        for prefix in each.get("Condition", {}).get("StringEquals", {}).get("s3:prefix", [None])
    }


def test_each_command_has_the_same_effect(mc, rucket):
    mc.directory /= "work"
    directory, s3 = mc.directory, boto_client(rucket, "s3", ROOT)
    (directory / "seed/sub").mkdir(parents=True)
    for name in ("a.txt", "sub/b.json"):
        (directory / "seed" / name).write_text(name)
    mc.alias("s", rucket.endpoint, ROOT.access_key, ROOT.secret_key)
    host, differences = mc.environment["MC_HOST_s"], {}

    for line in _SCRIPT.replace("ROOT", str(directory)).strip().splitlines():
        real = mc.run(*shlex.split(line.replace("BUCKET", "real")))
        ours = run_image_mc(directory, line.replace("BUCKET", "ours"), MC_HOST_s=host)
        expected = _facts(s3, directory, "real") | {(line, real.returncode)}
        for fact in expected ^ (_facts(s3, directory, "ours") | {(line, ours.returncode)}):
            differences.setdefault(
                fact, f"{line}: {'lacks' if fact in expected else 'adds'} {fact}"
            )

    assert not differences, "\n".join(differences.values())
