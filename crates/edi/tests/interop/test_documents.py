"""What the partner has of each document, and what an operator may do about it."""

import pytest
from hub import request, until
from interchanges import acknowledgment, edifact, invoic, x12, x810
from peer import Request

MARKS = {"accepted": "+", "rejected": "-", "may_have_arrived": "?", "not_arrived": "0"}
# What each says about three invoices. N stands for the control number.
ACKNOWLEDGMENTS = [
    ("+-+", "AK1*IN*{N}~AK2*810*0002~AK5*R*5~AK9*P*3*3*2"),
    ("++-", "AK1*IN*00{N}~AK2*810*1~IK5*A~AK2*810*3~IK5*R*5~AK9*A*3*3*2"),
    ("?-?", "AK1*IN*{N}~AK2*810*0002~AK5*R*5~AK9*P*3*3*1"),
    ("???", "AK1*IN*{N}~AK9*P*3*3*2"),
    ("---", "AK1*IN*{N}~AK2*810*0001~AK5*A~AK9*R*3*3*0"),
    ("---", "TA1*{N}*261005*0930*R*006"),
    ("+-+", "UCI+00{N}+HUB+ACME+7'UCM+02+INVOIC+4+13"),
    ("+?+", "UCI+{N}+HUB+ACME+7'UCM+2+INVOIC+4+26"),
    ("???", "UCI+{N}+HUB+ACME+7'UCM+9+INVOIC+4"),
    ("???", "AK1*IN*{N}~AK9*A*3*2*2"),
    ("?++", "BGM+313+1+27'RFF+IV:A{N}'ERC+7'FTX+AAO+++Duplicate invoice"),
    ("??+", "BGM+313+1'DOC+380+A{N}'ERC+1'DOC+380+B{N}"),
    ("-++", "BGM+313+1+27'RFF+ZZZ:A{N}"),
    ("++-", "BGM+313+1+27'DOC+381+C{N}"),
    ("+-+", "BGM+313+1+27'RFF+ACE:{N}'ERC+Z10'RFF+ACW:2"),
]


def marks(hub, key):
    return "".join(MARKS[it["arrival"]] for it in hub.show(key)["edi"]["documents"])


@pytest.fixture(params=["sqlite", "postgres"])
def careful(request, hub, peer):
    """With a partner that books every copy."""
    if request.param == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
    peer.dedupes = False
    hub.configure(dedupes=False)
    hub.run("outbox migrate --edi")
    return hub


def test_each_acknowledgment_settles_its_message_and_frees_only_what_it_rejects(hub, peer):
    hub.configure(dedupes=False, retry={"first_delay": "1ms", "max_delay": "1ms"})
    peer.handler = lambda _: None
    cases = dict(enumerate(ACKNOWLEDGMENTS, 11))
    build = {n: x810 if "*" in body else invoic for n, (_, body) in cases.items()}
    hub.insert({n: build[n](n, [f"A{n}", f"B{n}", f"C{n}"]) for n in cases})
    hub.drain(4)
    hub.receipt(b"".join(acknowledgment(body.format(N=n)) for n, (_, body) in cases.items()))
    assert hub.sql("SELECT DISTINCT state FROM sender_log") == ["delivered"]
    for n, (expected, body) in cases.items():
        assert marks(hub, n) == expected, body
        free = f"released > 0 AND message_key = '{n}' AND name IN ('BIG02', 'BGM.1004')"
        rejected = [f"{it}{n}" for it, mark in zip("ABC", expected, strict=True) if mark == "-"]
        assert hub.sql(f"SELECT reference FROM edi_references WHERE {free} ORDER BY 1") == rejected
        hub.run(f"outbox release {n} --target acme --yes", 0 if "-" in expected else 3)
        assert hub.sql(f"SELECT reference FROM edi_references WHERE {free} ORDER BY 1") == rejected


def test_the_operator_decides_what_an_acknowledgment_leaves_open(careful):
    careful.send(x810(1, "ABC"), flags="--key k")
    assert "ask the partner about: A, B, C" in careful.receipt(
        acknowledgment("AK1*IN*1~AK9*P*3*3*2")
    )
    assert "has no document D" in careful.run(
        "outbox release k --target acme --document D --yes", 3
    )
    careful.run("outbox release k --target acme --document B --yes")
    assert "delivered, rejected" in careful.run("outbox list")
    careful.run("outbox confirm k --target acme --yes")
    assert marks(careful, "k") == "+-+" and "rejected" not in careful.run("outbox list")
    careful.run("outbox release k --target acme --yes", 3)
    careful.send(x810(2, "A"), 2)
    careful.send(x810(2, "B"))
    assert careful.run("outbox number acme") == "3\n"
    careful.insert({"unsent": invoic("0004", "D")})
    assert careful.run("outbox number acme") == "5\n"


def test_a_rejection_of_the_original_is_not_taken_for_one_of_the_correction(careful, peer):
    aperak = acknowledgment("BGM+313+1+27'RFF+IV:A")
    careful.send(invoic(1, "AB"))
    careful.receipt(aperak + acknowledgment("UCI+1+HUB+ACME+7'UCM+2+INVOIC+4"))
    careful.run("outbox release 1 --target acme --yes")
    peer.script = [Request.process]
    careful.send(invoic(2, "AB"), 4)
    careful.receipt(aperak + acknowledgment("BGM+313+2+27'RFF+IV:B"))
    careful.receipt(acknowledgment("BGM+313+1+27'RFF+ACE:1'RFF+IV:A", 901))
    careful.receipt(acknowledgment("BGM+313+1+29'RFF+IV:A", 902))
    assert careful.show(2)["state"] == "parked" and marks(careful, 2) == "??"
    careful.receipt(acknowledgment("BGM+313+3+27'RFF+ACE:2'RFF+IV:A"))
    assert careful.show(2)["state"] == "delivered" and marks(careful, 2) == "-?"


def test_an_acknowledgment_finds_a_message_whose_attempt_a_restore_has_lost(careful, peer):
    careful.insert({1: x810(1, "A"), 2: x810(2, "B")})
    assert "2 more messages" in careful.run("outbox restored --yes")
    careful.drain(4)
    careful.run("outbox confirm 2 --target acme --yes --note 'by phone'")
    careful.send(x810(3, "B"), 2)
    careful.receipt(acknowledgment("AK1*IN*1~AK9*A*1*1*1"))
    careful.drain()
    assert not peer.requests and "by phone" in careful.show(2)["evidence"][0]["detail"]


def test_a_late_acceptance_undoes_the_release_of_a_dropped_message(careful, peer):
    peer.script = [Request.process]
    careful.send(invoic(1, "A"), 4)
    for verb in ["drop", "release"]:
        careful.run(f"outbox {verb} 1 --target acme --yes")
    assert "reserved again" in careful.receipt(acknowledgment("UCI+1+HUB+ACME+7"))
    assert marks(careful, 1) == "+"
    careful.send(invoic(2, "A"), 2)


def test_a_repeated_number_is_parked_until_it_is_free_and_holds_back_nothing(careful, peer):
    careful.insert({1: invoic(1, "AB"), 2: invoic(2, "B"), 3: invoic(3, "A")}, group="'g'")
    careful.insert({4: invoic(4, "C")}, group="'g'")
    careful.drain(4)
    careful.receipt(acknowledgment("UCI+1+HUB+ACME+7'UCM+2+INVOIC+4"))
    careful.run("outbox resend --cause edi.reference_reused --target acme --yes")
    careful.drain(4)
    assert peer.ids() == ["1", "4", "2"] and careful.show(3)["cause"] == "edi.reference_reused"
    careful.run("outbox release 1 --target acme --document A --yes")
    careful.run("outbox resend 3 --target acme")
    careful.drain()


def test_a_contradicted_rejection_reserves_its_number_again(careful):
    careful.send(invoic(1, "AB"))
    careful.receipt(acknowledgment("BGM+313+1+27'RFF+IV:A'RFF+IV:B"))
    careful.receipt(acknowledgment("BGM+313+2+29'RFF+IV:A", 901))
    careful.send(invoic(2, "A"), 2)
    careful.send(invoic(2, "B"))


def test_the_rejection_of_a_replacement_finds_it(hub):
    for control, function in [(1, 9), (2, 5)]:
        hub.send(edifact(control, "INVOIC", [f"BGM+381+A+{function}"]))
    hub.receipt(acknowledgment("BGM+313+1+27'RFF+CD:A"))
    assert marks(hub, 1) + marks(hub, 2) == "+?"
    hub.receipt(acknowledgment("BGM+313+2+27'RFF+ACE:2'RFF+CD:A", 901))
    hub.send(edifact(3, "INVOIC", ["BGM+381+A+9"]), 2)


def test_an_acknowledgment_may_be_addressed_with_the_ids_of_the_group(hub):
    hub.send(x810(1, "A").replace(b"GS*IN*HUB*ACME", b"GS*IN*BILLING*PAYABLES"))
    body = ["AK1*IN*1~AK9*A*1*1*1"]
    by_group = x12(9, "FA", 997, body, ("PAYABLES", "BILLING"))
    by_provider = by_group.replace(b"ZZ*PAYABLES", b"ZZ*PROVIDER")
    assert hub.receipt(by_group + by_provider).count("accepted GS06 1") == 2
    for names in [("OTHER", "BILLING"), ("PAYABLES", "OTHER"), ("BILLING", "PAYABLES")]:
        assert "edi.unmatched" in hub.receipt(x12(9, "FA", 997, body, names), 3)


def test_a_rejection_without_a_message_is_counted_until_it_is_released(careful):
    careful.send(x810(1, "A"))
    advice = x12(9, "AG", 824, ["BGN*11*1*20261006~OTI*TR*PO*ORDER-2*******810"], ("ACME", "HUB"))
    assert "names only PO ORDER-2" in careful.receipt(advice, 3)
    for command in ["stats", "list --state rejected"]:
        assert "1 rejection matches no message" in careful.run(f"outbox {command}")
    assert "PO ORDER-2" in careful.run("outbox list --unmatched --target acme")
    careful.relay()
    until(lambda: 'storybus_sender_unmatched_rejections{target=""} 1' in careful.metrics())
    assert "1 unmatched" in careful.run("outbox release --unmatched --target acme --yes")
    assert "no message" not in careful.run("outbox stats")
    careful.send(x810(2, "A"), 2)


def test_a_resend_names_what_a_message_waits_for(careful, peer):
    peer.script = [lambda it: it.answer(status=500)]
    careful.insert({1: invoic(1, "A")}, group="'g'")
    careful.insert({2: edifact(2, "INVOIC", ["BGM+380+A+5"])})
    careful.insert({3: invoic(3, "B")}, group="'g'")
    careful.drain(4)
    for key in [2, 3]:
        output = careful.run(f"outbox resend {key} --target acme")
        assert f"{key} waits until 1 is delivered" in output and "sends it" not in output
    assert "sends them" in careful.run("outbox resend 1 2 3 --target acme --yes")


def test_each_correction_of_a_freight_invoice_is_sent_once(hub):
    def send(control, cents, indicator, code):
        hub.send(x12(control, "IM", 210, [f"B3**F*S*PP**20261005*{cents}*{indicator}"]), code)

    send(1, 100, "", 0)
    send(2, 90, "CO", 0)
    send(3, 90, "CO", 2)
    send(3, 80, "CO", 0)
    hub.configure(edi={"unique": ["B302"]})
    send(4, 70, "CO", 2)


@pytest.mark.parametrize("window, held", [("7d", 1), ("1ms", 0), ("0s", 0), (None, 1)])
def test_equal_bytes_are_held_within_the_window(hub, peer, window, held):
    hub.configure(hold_copies=window, keep_file_names=True)
    hub.receiver()
    for message_id in ["first", "copy", "copy"]:
        message = peer.build(b"17;1.19", message_id, "prices.csv")
        assert request(f"http://{hub.inbound}/", message.headers, message.content)[0] == 200
    assert len(list(hub.folder.glob("inbox/acme.prices.*.csv"))) == 2 - held
    assert len(list(hub.folder.glob("inbox/.held/*"))) == held
