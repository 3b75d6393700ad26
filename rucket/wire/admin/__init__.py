"""The JSON admin API under ``/_admin``, ``/_cluster`` and ``/_geo``."""
