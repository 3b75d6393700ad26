"""Server configuration: the settings, and the code that loads them."""
