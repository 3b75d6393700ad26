"""Runs `mc` commands and returns the fields of their output that do not vary between runs."""

import json
import shlex
import zipfile

_STEPS = {
    "create a bucket": ("mb --region eu-west-1 s/mc-files", "bucket"),
    "create an existing bucket": ("mb s/mc-files", "bucket"),
    "ignore an existing bucket": ("mb --ignore-existing s/mc-files", "bucket"),
    "upload": ("cp --attr owner=ada --tags kind=note a.txt s/mc-files/d/a.txt", "size"),
    "stat": ("stat s/mc-files/d/a.txt", "name size etag"),
    "tags": ("tag list s/mc-files/d/a.txt", "tagset"),
    "find by metadata": ("find s/mc-files --metadata X-Amz-Meta-Owner=ada", "key"),
    "find by tag": ("find s/mc-files --tags kind=note", "key"),
    "create a mirror": ("mb --with-versioning s/mc-copy", "bucket"),
    "mirror": ("mirror --preserve s/mc-files s/mc-copy", "target"),
    "mirror again": ("mirror --preserve --overwrite s/mc-files s/mc-copy", "target"),
    "mirrored metadata": ("find s/mc-copy --metadata X-Amz-Meta-Owner=ada --tags kind=note", "key"),
    "delete": ("rm s/mc-copy/d/a.txt", "key deleteMarker"),
    "versions": ("ls --recursive --versions s/mc-copy", "key size isDeleteMarker versionOrdinal"),
    "undo": ("undo s/mc-copy/d/a.txt", "key"),
    "move": ("mv s/mc-copy/d/a.txt s/mc-files/b.txt", "size"),
    "list": ("ls s/mc-files", "key size etag type"),
    "usage": ("du s/mc-files", "size objects"),
    "publish": ("anonymous set download s/mc-files/d", "permission"),
    "public access": ("anonymous get s/mc-files/d", "permission"),
    "set bucket tags": ("tag set s/mc-files team=web", ""),
    "add a lifecycle rule": ("ilm rule add s/mc-copy --noncurrent-expire-days 3", ""),
    "expire all versions": (
        "ilm rule add s/mc-copy --expire-days 9 --expire-all-object-versions",
        "",
    ),
    "add a rule for a tag": ("ilm rule add s/mc-copy --expire-days 3 --tags a=b --prefix t/", ""),
    "add a rule for sizes": ("ilm rule add s/mc-copy --expire-days 3 --size-gt 1 --size-lt 9", ""),
    "add a rule for markers": ("ilm rule add s/mc-copy --expire-delete-marker", ""),
    "add events": ("event add s/mc-files arn:minio:sqs::hook:webhook --event delete,scanner", ""),
    "add overlapping events": (
        "event add s/mc-files arn:minio:sqs::hook:webhook --event delete --suffix *.jpg",
        "",
    ),
    "events": ("event ls s/mc-files", "event prefix suffix arn"),
    "set encryption": ("encrypt set sse-kms test-key s/mc-copy", ""),
    "encryption": ("encrypt info s/mc-copy", "encryption"),
    "upload a ZIP file": ("cp a.zip s/mc-files", ""),
    "list a ZIP file": ("ls --zip s/mc-files/a.zip/", "key"),
    "add a user": ("admin user add s mc-ada user-secret", "accessKey userStatus"),
    "attach a policy": ("admin policy attach s readonly --user mc-ada", "policiesAttached"),
    "user": ("admin user info s mc-ada", "policyName userStatus"),
    "delete a used bucket": ("rb --force s/mc-copy", "bucket"),
}


def run_mc_steps(mc, server):
    """Returns the result of each step, by name."""
    mc.alias("s", *server)
    (mc.directory / "a.txt").write_text("text")
    with zipfile.ZipFile(mc.directory / "a.zip", "w") as archive:
        archive.writestr("a.txt", "text")
    return {name: _result_of(mc, *step) for name, step in _STEPS.items()}


def _result_of(mc, command, fields):
    done = mc.run("--json", *shlex.split(command))
    lines = [json.loads(line) for line in done.stdout.splitlines() if line]
    if done.returncode:
        return f"error: {lines[0]['error']['cause']['error'].get('Code')}"
    return [{name: line.get(name) for name in fields.split()} for line in lines]
