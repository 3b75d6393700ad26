"""Orders and merges the writes of several regions."""
