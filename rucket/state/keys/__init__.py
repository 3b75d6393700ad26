"""The master keys of encryption at rest, and the rows that depend on them."""
