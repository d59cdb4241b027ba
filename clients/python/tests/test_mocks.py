"""A vendor's tests can replace each public class with a mock that checks its calls."""

import inspect
from unittest import mock

import pytest
import storybus_client

CLASSES = [it for it in vars(storybus_client).values() if inspect.isclass(it)]


@pytest.mark.parametrize("public", CLASSES)
def test_each_signature_can_be_read(public):
    assert isinstance(mock.create_autospec(public, instance=True), public)
    for _, method in inspect.getmembers(public, inspect.isfunction):
        assert inspect.signature(method) is not None
