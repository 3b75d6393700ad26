"""The metadata index on SQLite, with its row checksums and read caches."""
