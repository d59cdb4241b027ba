"""The parts of deploy/rehearse."""
