"""The AS4 partner ACME behind an HTTP server, and our side as its partner."""

import re

from as4.const import CENBII_PROCID_UBL, ISO6523_ACTOR_ID, PEPPOL_PARTY_IDENTIFIER_TYPE
from as4.core.receipt import AS4Receipt
from engines import DOCUMENT_TYPE, PROCESS, PythonEngine
from forge import Draft
from hub import NAMES_AND_KEYS, Hub, request
from server import Handler, Server

SETTINGS = {
    "from_type": PEPPOL_PARTY_IDENTIFIER_TYPE,
    "to_type": PEPPOL_PARTY_IDENTIFIER_TYPE,
    "service": {"value": PROCESS, "type": CENBII_PROCID_UBL},
    "action": f"busdox-docid-qns::{DOCUMENT_TYPE}",
    "agreement": "urn:fdc:peppol.eu:2017:agreements:tia:ap_provider",
    "properties": {
        "originalSender": {"value": "9999:hub", "type": ISO6523_ACTOR_ID},
        "finalRecipient": {"value": "9999:acme", "type": ISO6523_ACTOR_ID},
    },
}


def document(number, note="Thank you"):
    """An invoice with the header that Peppol requires."""
    scopes = {"DOCUMENTID": DOCUMENT_TYPE, "PROCESSID": PROCESS, "COUNTRY_C1": "DE"}
    scopes = "".join(
        f"<Scope><Type>{name}</Type><InstanceIdentifier>{value}</InstanceIdentifier></Scope>"
        for name, value in scopes.items()
    )
    return f"""<StandardBusinessDocument
  xmlns="http://www.unece.org/cefact/namespaces/StandardBusinessDocumentHeader">\r
<StandardBusinessDocumentHeader><HeaderVersion>1.0</HeaderVersion>
<Sender><Identifier Authority="{ISO6523_ACTOR_ID}">9999:hub</Identifier></Sender>
<Receiver><Identifier Authority="{ISO6523_ACTOR_ID}">9999:acme</Identifier></Receiver>
<DocumentIdentification><Standard>urn:example:invoice</Standard><TypeVersion>2.1</TypeVersion>
<InstanceIdentifier>{number}</InstanceIdentifier><Type>Invoice</Type>
<CreationDateAndTime>2026-10-05T09:30:00Z</CreationDateAndTime></DocumentIdentification>
<BusinessScope>{scopes}</BusinessScope></StandardBusinessDocumentHeader>
<Invoice xmlns="urn:example:invoice">{note}, Grüße</Invoice></StandardBusinessDocument>""".encode()


class Request(Handler):
    def message_id(self):
        return re.search(rb"MessageId>(.*?)<", self.body)[1].decode()

    def process(self):
        """Hands the message to the partner's application, and returns the engine's answer."""
        with self.peer.lock:
            answer, new = self.peer.engine.receive(self.headers["content-type"], self.body)
            self.peer.booked += new
        return answer

    def serve(self):
        self.answer(*self.process())

    def receipt(self):
        """The engine's receipt, to be changed."""
        return Draft(self.peer.keys, *self.process()[:2])

    def error(self, code, severity="failure", about=None):
        """A signed error of the package `as4`. Its text stands for one that quotes the payload."""
        acme, about = PythonEngine(self.peer.keys).acme, self.id if about is None else about
        texts = "Name", "Thank you", severity, "Thank you", "Content"
        signal = AS4Receipt.create_error_signal(code, *texts, about, "", acme)
        return Draft(self.peer.keys, *signal.get_request_data())


class Gateway(Server):
    def __init__(self, keys, engine):
        super().__init__(keys, Request, "/as4")
        self.engine = engine


class As4Hub(Hub):
    def configure(self, as4=(), retry=(), **settings):
        self.write_partner(retry, {"as4": {**NAMES_AND_KEYS, **SETTINGS, **dict(as4)}, **settings})

    def receipts_flag(self):
        return ""

    def send(self, payload, code=0, flags="", key=1):
        return super().send(payload, code, f"--key {key} {flags}")

    def post(self, headers, body):
        return request(f"http://{self.inbound}/", headers, body)
