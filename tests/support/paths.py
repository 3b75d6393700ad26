"""Locates the checkout, so that a test does not depend on the depth of its own folder."""

from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
NGINX = Path("/usr/sbin/nginx")
