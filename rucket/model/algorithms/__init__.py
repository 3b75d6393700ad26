"""General-purpose queues, caches and estimators."""
