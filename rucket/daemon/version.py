"""The installed Rucket version."""

from importlib.metadata import version

VERSION = version("rucket")
