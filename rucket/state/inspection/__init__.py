"""Read-only scans that decode, verify and recount the rows of the index."""
