"""Which outbox has the table."""

import contextlib
import shutil

import pytest
from vendor import Vendor, until
from wire import Wire


def hold_back(vendor, *keys):
    """Starts a relay, whose partner lets these rows wait."""
    vendor.partner.respond = lambda key: 429
    vendor.insert(*keys)
    relay = vendor.relay()
    vendor.reaches("pending", *keys)
    return relay


def stop(relay):
    relay.process.terminate()
    assert relay.ends() == 0


def test_a_second_outbox_is_refused_and_a_second_relay_of_the_same_takes_over(vendor, tmp_path):
    first = hold_back(vendor, "held")
    stranger, twin = vendor.relay(outbox="other.db"), vendor.relay().becomes("standby")
    until(lambda: "table" in stranger.reasons() and twin.health()["status"] == "ok")
    # The owner keeps the table when its relay has to connect again.
    for (session,) in vendor.sql(
        "SELECT id FROM information_schema.processlist WHERE db = DATABASE()"
        " AND id <> CONNECTION_ID() ORDER BY id LIMIT 1"
    ):
        vendor.sql(f"KILL {session}")
    assert stranger.ends() == 2 and "another outbox" in stranger.log()
    (folder := tmp_path / "sport").mkdir()
    with contextlib.closing(Vendor(vendor.server, folder)) as neighbour:
        neighbour.insert("sport")
        neighbour.relay()
        neighbour.reaches("delivered", "sport")
    stop(first)
    vendor.partner.respond = lambda key: 200
    vendor.insert("later")
    vendor.reaches("delivered", "held", "later")
    assert sorted(vendor.partner.booked) == ["held", "later"]


def test_an_outbox_that_comes_back_sends_nothing_until_its_messages_are_settled(vendor):
    stop(hold_back(vendor, "held"))
    vendor.partner.respond = lambda key: 200
    other = vendor.relay(outbox="other.db")
    vendor.reaches("parked", "held")
    assert vendor.row("held", "may_have_arrived") == (1,)
    vendor.operate("resend", "held", "--target=forgetful", "--yes", outbox="other.db")
    vendor.reaches("delivered", "held")
    stop(other)

    unreachable = vendor.relay(url="mysql://relay@127.0.0.1:1/news").becomes("failing")
    until(lambda: unreachable.metric("table_failures_total") > 3)
    stop(unreachable)
    former = vendor.relay()
    assert former.ends() == 2 and "outbox confirm" in former.log()
    vendor.operate("confirm", "held", "--target=forgetful", "--yes")
    vendor.insert("later")
    assert vendor.relay("--until-empty").ends() == 0
    assert vendor.partner.booked == ["held", "later"]


def test_a_row_with_other_bytes_is_not_taken_for_the_message_of_its_key(vendor):
    vendor.insert("invoice")
    assert vendor.relay("--until-empty").ends() == 0
    vendor.sql("UPDATE storybus_outgoing SET state = 'pending', payload = '[]'")
    assert vendor.relay("--until-empty").ends() == 3
    result = vendor.row("invoice", "state, last_rule, may_have_arrived")
    assert result == ("not_enqueued", "outbox.key_reused", 1)


@pytest.mark.parametrize("is_noticed", [True, False])
def test_a_row_that_was_sent_while_it_was_taken_is_in_doubt_after_a_restore(vendor, is_noticed):
    outbox, backup = vendor.folder / vendor.outbox, vendor.folder / "backup"
    assert vendor.relay("--until-empty").ends() == 0
    shutil.copy(outbox, backup)
    with contextlib.closing(Wire(vendor)) as wire:
        wire.intercept = lambda query, _: "state IN ('taking'" in query
        relay = vendor.relay(url=wire.url).becomes("active")
        vendor.insert("paid")
        until(lambda: vendor.partner.booked)
        relay.kill()
    assert vendor.row("paid") == ("taking",)
    for file in vendor.folder.glob(f"{vendor.outbox}-*"):
        file.unlink()
    if is_noticed:
        backup.replace(outbox)
    else:
        shutil.copy(backup, outbox)
        vendor.operate("restored", "--yes")
    assert vendor.relay("--until-empty").ends() == 4
    assert vendor.row("paid") == ("parked",) and vendor.partner.booked == ["paid"]
