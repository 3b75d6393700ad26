"""The aged store: blobs that were overwritten, deleted and compacted, and what jobs cost there."""
