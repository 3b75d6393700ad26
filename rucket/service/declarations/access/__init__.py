"""Keeps the stored access in line with the declared access.

`deciding` compares a node's file with the record of earlier declarations, and `enforcing` brings
the store in line with that record. These rules apply to each item:

- A node whose file has not changed since its last start changes nothing.
- A new value replaces the stored one, unless somebody has changed the item by hand.
- A value that the item has had before only restricts, unless ``declare.revision`` has been raised.
- A value that cannot replace the stored one becomes a *limit*: requests must pass both values.
"""
