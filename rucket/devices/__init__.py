"""Opens and administers the storage devices that the configuration lists."""
