"""Rows for an AS2 partner."""

import subprocess

from devtools.servers import free_port
from vendor import until


def invoice(control, number):
    return (
        f"UNB+UNOC:3+HUB+ACME+261005:0930+{control}'UNH+1+INVOIC:D:96A:UN'"
        f"BGM+380+{number}+9'UNT+3+1'UNZ+1+{control}'"
    ).encode()


def test_an_invoice_of_a_lost_outbox_arrives_and_its_rebuilt_copy_is_stopped(vendor):
    program, address = vendor.program, f"127.0.0.1:{free_port()}"
    (vendor.folder / "partners.toml").unlink()
    own = ["acme", "--from=HUB", "--to=ACME", f"--url=http://{address}/", "--memory=5d"]
    theirs = ["hub", "--from=ACME", "--to=HUB", "--url=http://127.0.0.1:1/", "--partners=acme.toml"]
    for entry in (own, theirs):
        program.run("partners", "add", *entry)
    vendor.insert("original", target="acme", payload=invoice(1, "INV-1"))
    relay = vendor.relay()
    vendor.reaches("pending", "original")
    relay.kill()
    vendor.remove_outbox()

    vendor.insert("copy", target="acme", payload=invoice(2, "INV-1"))
    vendor.insert("other", target="acme", payload=invoice(3, "INV-2"))
    receive = [program.path, "receive", "--partners=acme.toml", "--into=in", f"--listen={address}"]
    with subprocess.Popen(receive, cwd=vendor.folder, env=program.env) as partner:
        try:
            vendor.relay()
            until(lambda: vendor.counts() == {"delivered": 2, "parked": 1})
        finally:
            partner.kill()
    assert vendor.row("copy", "state, last_rule") == ("parked", "edi.reference_reused")
    received = [it.read_bytes() for it in (vendor.folder / "in").rglob("*") if it.is_file()]
    invoices = sorted(it for it in received if it.startswith(b"UNB"))
    assert invoices == [invoice(1, "INV-1"), invoice(3, "INV-2")]
