"""The rows that belong to a bucket as a whole."""
