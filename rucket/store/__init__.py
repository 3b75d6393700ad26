"""Storage on a single node: the write-ahead log, the index, blobs, checkpoints and backups."""
