"""Changes of clients after a backup, which a restore loses and the operator has to repeat."""

from typing import TYPE_CHECKING

from checks.programs import Failed
from vendors import Recorder, Vendor

if TYPE_CHECKING:
    from newsroom import Newsroom


class ClientChanges:
    """A partner with a webhook is deleted, and a website's filter begins to pass events."""

    def __init__(self, newsroom: Newsroom, number: int) -> None:
        self.newsroom = newsroom
        self.bus = newsroom.bus
        self.partner = Vendor(f"partner-{number}", "push", "som", self.bus.where)
        newsroom.running.callback(self.partner.stop)
        self.partner.register(self.bus, max_receives=5)
        self.partner.restart()
        self.website = Recorder(self.bus, f"-website-{number}", "--type=system.audit")
        self.earlier_events: set[str] = set()

    def events(self) -> set[str]:
        return {event.message_id for story in self.newsroom.stories for event in story.events}

    def make(self) -> None:
        self.newsroom.note("changes of clients after a backup")
        self.earlier_events = self.events()
        self.repeat()

    def repeat(self) -> None:
        self.bus.command("consumers", "delete", self.partner.name, "--yes")
        self.bus.command("consumers", "update", self.website.name, "--type=acme.note")

    def check(self) -> None:
        later = self.events() - self.earlier_events
        pushed = {row[0] for row in self.partner.query("SELECT message_id FROM effects")}
        if leaked := later & pushed:
            raise Failed(f"{self.partner.name} got these after its deletion: {leaked}")
        if missed := later - set(self.website.read_all()):
            raise Failed(f"the wider filter of {self.website.name} has missed these: {missed}")
