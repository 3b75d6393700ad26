"""The jobs that replicate to other regions, compare regions and fetch lost data from them."""
