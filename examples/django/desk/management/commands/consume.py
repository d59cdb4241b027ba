from desk.models import Story
from django.core.management.base import BaseCommand
from django.db import connection
from storybus_client import Consumer, Inbox, Received


def store(_: object, message: Received) -> None:
    if story := message.story:
        Story.objects.update_or_create(
            story_id=story["story_id"], defaults={"headline": story["headline"]}
        )


class Command(BaseCommand):
    help = "Keep the headline of each story, until Ctrl-C or SIGTERM"

    def handle(self, *args: object, **options: object) -> None:
        with Consumer() as consumer:
            inbox = Inbox(consumer.client_id)
            consumer.run(lambda message: inbox.handle(connection, message, store), concurrency=4)
