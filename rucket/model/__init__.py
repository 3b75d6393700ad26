"""The data types, errors and message formats that all layers share. Performs no I/O."""
