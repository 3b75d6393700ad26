"""Decides in one place which buckets, identities, keys and settings an `up` removes.

::

    ChangeCheck ──> nodes ──> Contents (each region) ──> Routing ──> Removals
    plans, or refuses         records what is new,                   plans again,
                              creates and changes                    removes, records
"""
