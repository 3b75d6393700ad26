"""The options of `up` that set variables for one run."""

import argparse
import os

from rucket_platform.stacks.run_options import add_run_options, export_run_options


def test_options_extend_the_variables_and_resolve_paths(monkeypatch, tmp_path):
    monkeypatch.setattr(os, "environ", {"RUCKET_LOST_REGIONS": "ap"})
    monkeypatch.chdir(tmp_path)
    parser = argparse.ArgumentParser()
    add_run_options(parser, "up")
    words = ["--lost-region", "eu", "--lost-region", "us", "--import-keys", "keys.json"]

    export_run_options(parser.parse_args(words))

    assert os.environ == {
        "RUCKET_LOST_REGIONS": "ap eu us",
        "RUCKET_IMPORT_KEYS": str(tmp_path / "keys.json"),
    }
