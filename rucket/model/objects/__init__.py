"""The checksums, encryption, parts and storage classes of objects, and their import."""
