"""The system under test: its servers, their links and the proxies in front of them."""
