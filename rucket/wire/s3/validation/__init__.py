"""Validates bucket configurations against the S3 rules that their XML schemas cannot express."""
