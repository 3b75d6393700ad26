"""The `Database` port on PostgreSQL. This package needs the `postgres` extra."""
