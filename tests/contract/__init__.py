"""The promises to an operator. Each is one test, which runs on real servers in every mode."""
