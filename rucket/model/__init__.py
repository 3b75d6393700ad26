"""The data types, errors and message formats shared by all layers. Performs no I/O."""
