"""The parts of clients/check."""
