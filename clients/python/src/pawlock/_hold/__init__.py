"""A granted lock, until its release."""
