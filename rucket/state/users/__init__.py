"""How users and access keys are stored in the index and merged between regions."""
