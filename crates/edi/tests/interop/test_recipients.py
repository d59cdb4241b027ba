"""No partner gets another's invoice, and a hub sends for several companies.

STORYBUS_SEEDS sets the number of seeded runs.
"""

import json
import os
import random
import re

import pytest
from hub import NAMES_AND_KEYS, toml
from interchanges import edifact, x12

WRONG = "edi.wrong_recipient"


@pytest.fixture(params=["sqlite", "postgres"])
def outbox(hub, request):
    if request.param == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
    hub.run("outbox migrate --edi")


def configure(hub, **partners):
    """All entries lead to one peer. Each value has the entry's `to`, and further settings."""
    lines = ["[partners]"]
    for name, (to, settings) in partners.items():
        as2 = {**NAMES_AND_KEYS, "to": to, "domain": f"{name}.example"}
        entry = {"url": hub.partner_url, "memory": "5d", "edi": {}, "as2": as2, **settings}
        lines.append(f"{name} = {toml(entry)}")
    hub.write("partners.toml", "\n".join(lines).encode())


def invoice_for(recipient, control, sender="HUB"):
    return edifact(control, "INVOIC", [f"BGM+380+INV-{control}+9"], (sender, recipient))


def send(hub, target, payload, code=0):
    hub.write("message.edi", payload)
    return hub.run(f"send --target {target} message.edi", code)


@pytest.fixture
def partners(hub, peer):
    peer.aliases = {"GLOBEX", "VAN"}
    configure(hub, acme=("ACME", {}), globex=("GLOBEX", {}))


def test_a_misplaced_file_or_row_is_not_sent(hub, peer, outbox, partners):
    send(hub, "acme", invoice_for("4001", 1))
    send(hub, "globex", invoice_for("4002", 2))
    assert WRONG in send(hub, "globex", invoice_for("4001", 3), 2)
    hub.insert({4: invoice_for("4001", 4), 5: invoice_for("4003", 5)}, "'g'", "globex")
    hub.drain(None)
    ends = hub.sql("SELECT state FROM sender_log WHERE key IN ('4', '5') ORDER BY id")
    assert ends == ["parked", "delivered"] and len(peer.booked) == 3


def test_a_misfiled_first_document_blocks_until_it_is_released(hub, outbox, partners):
    send(hub, "globex", invoice_for("4001", 1))
    way_out = send(hub, "acme", invoice_for("4001", 2), 2).split("`storybus ")[1].split("`")[0]
    hub.run(f"{way_out} --yes")
    send(hub, "acme", invoice_for("4001", 2))
    assert WRONG in send(hub, "globex", invoice_for("4001", 3), 2)


def test_the_name_of_a_new_partner_is_its_own(hub, peer, outbox, partners):
    assert "is the name of acme" in send(hub, "globex", invoice_for("ACME", 1), 2)
    hub.insert({2: invoice_for("acme", 2)}, target="globex")
    hub.drain(4)
    send(hub, "acme", invoice_for("ACME", 3))
    send(hub, "globex", invoice_for("4002", 4))
    assert peer.booked == [invoice_for("ACME", 3), invoice_for("4002", 4)]


@pytest.mark.parametrize("standard", ["x12", "edifact"])
def test_a_test_invoice_claims_no_recipient(hub, outbox, partners, standard):
    def flagged(control):
        if standard == "x12":
            return x12(control, "IN", 810, [f"BIG*20261005*{control}"]).replace(b"*P*", b"*T*", 1)
        return invoice_for("ACME", control).replace(b"'UNH", b"++++++1'UNH")

    configure(hub, acme=("ACME", {}), test=("VAN", {}), globex=("GLOBEX", {}))
    send(hub, "test", flagged(1))
    send(hub, "acme", invoice_for("ACME", 2))
    send(hub, "test", flagged(3))
    assert WRONG in send(hub, "test", invoice_for("ACME", 4), 2)
    assert WRONG in send(hub, "globex", flagged(5), 2)


def test_routes_that_work_go_on(hub, outbox, partners):
    shared = {"any_recipient": True}
    configure(hub, acme=("ACME", shared), globex=("GLOBEX", shared), old=("VAN", {}))
    for control, target in enumerate(["acme", "globex"], 1):
        send(hub, target, invoice_for("4001", control))
    send(hub, "old", invoice_for("4002", 3))
    configure(hub, acme=("ACME", {}), globex=("GLOBEX", {}), renamed=("VAN", {}))
    for control, target in enumerate(["acme", "globex"], 4):
        send(hub, target, invoice_for("4001", control))
    send(hub, "acme", invoice_for("4002", 6))


@pytest.mark.parametrize("seed", range(int(os.environ.get("STORYBUS_SEEDS", "2"))))
def test_seeded_routes(hub, peer, partners, seed):
    """Whatever is sent to whom, no recipient reaches two companies and no order goes twice."""
    dice = random.Random(seed)
    entries = {
        name: (to, {"any_recipient": dice.random() < 0.25, "any_file": dice.random() < 0.5})
        for name, to in [("a", "ACME"), ("a2", "ACME"), ("b", "GLOBEX"), ("c", "VAN")]
    }
    configure(hub, **entries)
    hub.run("outbox migrate --edi")
    owners, orders, sent = {}, set(), []
    for control in range(1, 25):
        target, recipient = dice.choice(list(entries)), dice.choice(["4001", "4002", "GLOBEX"])
        to, settings = entries[target]
        order = f"BEG*00*SA*PO-1**20261005~PO1*1*{dice.randint(1, 2)}*EA"
        payload = x12(control, "PO", 850, [order], ("HUB", recipient))
        named = [it for it, own in entries.values() if it == recipient and not own["any_recipient"]]
        is_own = settings["any_recipient"] or owners.get(recipient, [*named, to][0]) == to
        is_right = is_own and (target, recipient, order) not in orders
        if is_xml := dice.random() < 0.2:
            payload, is_right = b"<Order id='%d'/>" % control, settings["any_file"]
        if dice.random() < 0.5 or is_xml:
            send(hub, target, payload, 0 if is_right else 2)
        else:
            hub.insert({control: payload}, target=target)
            hub.drain(None)
        if is_right:
            sent.append(payload)
        if is_right and not is_xml:
            orders.add((target, recipient, order))
            if not settings["any_recipient"]:
                owners[recipient] = to
        assert peer.booked == sent, (seed, control)


def test_a_second_company_needs_the_key_that_the_refusal_names(hub, peer):
    hub.send(invoice_for("ACME", 1))
    second = invoice_for("ACME", 1, "DAUGHTER")
    hub.configure(edi={"key": hub.send(second, 2).split('edi.key = "')[1].split('"')[0]})
    hub.send(second)
    assert len(peer.booked) == 2


def test_an_order_is_refused_only_with_its_whole_content(hub, peer, outbox):
    def order(control, quantity):
        return x12(control, "PO", 850, [f"BEG*00*SA*PO-1**20261005~PO1*1*{quantity}*EA"])

    hub.send(order(1, 5))
    assert "edi.reference_reused" in hub.send(order(2, 5), 2)
    hub.send(order(3, 6))
    hub.send(order(4, 5).replace(b"*P*", b"*T*", 1))
    hub.send(re.sub(rb"(GS\*PO\*\w+\*)\w+", rb"\1SPARES", order(5, 5)))
    assert len(peer.booked) == 4


def test_a_plain_migration_updates_the_edi_tables_only_if_they_exist(hub, postgres):
    hub.outbox = postgres
    index = "SELECT 1 FROM pg_indexes WHERE indexname = 'edi_references_recipient'"
    hub.run("outbox migrate")
    assert not hub.sql(index)
    hub.run("outbox migrate --edi")
    hub.sql("DROP INDEX edi_references_recipient")
    assert "updated" in hub.run("outbox migrate") and hub.sql(index)


def test_a_clerk_finds_an_invoice_by_what_the_partner_says(hub, peer, outbox):
    peer.script = [lambda it: it.answer(status=400)]
    hub.write("May 17.edi", x12(1002, "IN", 810, ["BIG*20261005*INV-77~TDS*100"]))
    hub.run("send --target acme 'May 17.edi'", None)
    for words in ["1002 --target acme", "000001002", "INV-77", "'May 17.edi'"]:
        assert json.loads(hub.run(f"outbox show {words} --json"))["key"] == "000001002"
    hub.run("outbox show INV-7", 3)
    assert "summary.json" in hub.run("outbox evidence INV-77 --into dispute")
    # A number can belong to several messages, so only a key changes one.
    for verb in "resend", "confirm", "drop", "release":
        assert "has the key 000001002" in hub.run(f"outbox {verb} INV-77 --target acme --yes", 3)
    listed = hub.run("outbox list --state parked")
    assert "INV-77" in listed and "May 17.edi" in listed
