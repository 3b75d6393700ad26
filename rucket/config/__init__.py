"""Server configuration: one module per TOML table, and the code that loads them."""
