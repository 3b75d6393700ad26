"""The harness that all test suites share: servers, clusters, clients, polling and stubs."""
