"""The chart as a release packages it."""

import subprocess

from rich.console import Console

from rucket_platform.image.release_bundle import package_chart
from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.progress import Progress

REPOSITORY, TAG = "ghcr.io/owner/rucket", f"0.2.0@sha256:{'a' * 64}"


def test_the_packaged_chart_pins_the_published_image_until_a_tag_is_set(tmp_path):
    helm = ensure_helm(Progress(Console(stderr=True)))
    command = [helm, "template", "store", package_chart(helm, REPOSITORY, TAG, tmp_path)]

    pinned = subprocess.check_output(command, text=True)
    overridden = subprocess.check_output([*command, "--set", "image.tag=next"], text=True)

    assert f"{REPOSITORY}:{TAG}" in pinned
    assert f"{REPOSITORY}:next" in overridden
    assert TAG not in overridden
