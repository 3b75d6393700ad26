"""The Prometheus metrics of each subsystem, and the code that stores and serves them."""
