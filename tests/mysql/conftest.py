import pytest
from desk import SavingDesk
from devtools.mysql import mysql
from vendor import vendor_on


@pytest.fixture(scope="session")
def server():
    with mysql() as server:
        yield server


@pytest.fixture
def vendor(server, tmp_path):
    with vendor_on(server, tmp_path) as vendor:
        yield vendor


@pytest.fixture
def desk(vendor):
    desk = SavingDesk(vendor)
    with desk.running_bus:
        yield desk
