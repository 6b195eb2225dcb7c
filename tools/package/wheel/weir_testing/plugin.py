"""The fixtures for pytest, which loads this module through the wheel's entry point."""

from collections.abc import Iterator

import pytest

from . import Weir


@pytest.fixture
def weir_settings() -> dict[str, object]:
    """The broker settings of the fixture `weir`. Override or parametrize it to change them."""
    return {}


@pytest.fixture
def weir(weir_settings: dict[str, object]) -> Iterator[Weir]:
    """A new, empty cluster with a schema registry and the APIs of Kinesis and Firehose."""
    with Weir(weir_settings) as cluster:
        yield cluster
