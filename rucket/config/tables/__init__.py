"""One module for each TOML table, and the field types that the tables share."""
