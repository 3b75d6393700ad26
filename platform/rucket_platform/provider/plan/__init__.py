"""Decides in one place which buckets, identities, keys and settings an `up` removes.

::

    ChangeCheck ──> nodes ──> Intent (each region) ──> buckets and identities ──> Removals
    plans, or refuses         records what is new      `Delete` only forgets      plans again,
                                                                                  removes, records
"""
