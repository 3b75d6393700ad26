"""The document rules that the APIs, ``[declare]`` and stack files share. Performs no I/O.

The platform imports this package, so it must stay portable and quick to import.
"""
