"""The write-ahead log (WAL): its format, writing, reading, recovery and repair."""
