"""Cluster backups: their file formats, and their creation, verification and expiry."""
