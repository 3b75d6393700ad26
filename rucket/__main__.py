"""Runs the ``rucket`` command line for ``python -m rucket``."""

from __future__ import annotations

from rucket.cli.main import main

if __name__ == "__main__":
    main()
