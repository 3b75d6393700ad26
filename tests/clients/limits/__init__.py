"""Real clients with their default settings, under rate limits (`make bench-limited-clients`)."""
