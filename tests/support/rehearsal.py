"""Writes secrets files, and runs `rucketctl rehearse` on them."""

import io
import json
from contextlib import redirect_stdout

from rucket_platform.rehearse.__main__ import main
from tests.support.server import ROOT


def save_secrets(directory, settings, **fields):
    """Writes a file with the region `eu`, and returns the arguments for its rehearsal."""
    keys = {"access_key_id": ROOT.access_key, "secret_access_key": ROOT.secret_key}
    region = {"s3_region": "us-east-1", **keys, "settings": settings, **fields}
    file, scratch = directory / "secrets.json", directory / "scratch"
    file.write_text(json.dumps({"format_version": 1, "stack": "test", "regions": {"eu": region}}))
    scratch.mkdir(exist_ok=True)
    return [str(file), "--scratch-dir", str(scratch)]


def rehearse(directory, settings, *options, code=0, **fields):
    """Returns the region's report, after checking the exit code and the cleanup."""
    with redirect_stdout(io.StringIO()) as output:
        found = main([*save_secrets(directory, settings, **fields), "--json", *options])
    assert found == code, output.getvalue()
    assert not list((directory / "scratch").iterdir())
    return json.loads(output.getvalue())["regions"]["eu"]
