"""The versions of objects, their locks, and the references to their blobs."""
