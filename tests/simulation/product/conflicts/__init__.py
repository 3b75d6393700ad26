"""The workload `conflicts` writes the same keys, buckets and users in all regions at once.

Gateways do not coordinate, so every request is merged afterwards. Meanwhile, servers crash, links
fail and clocks are wrong by up to five minutes. These checkers read the logs and the rows:

- `witness.py`: A stream's position never passes a change that has not arrived.
- `agreement.py`: The regions converge, and lose no acknowledged write.
- `revocations.py`: No revocation is undone.
- `importer.py`: Every region serves exactly the versions that were imported.
"""
