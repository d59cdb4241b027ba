from argparse import ArgumentParser
from typing import Any

from desk.models import Plan
from django.core.management.base import BaseCommand, CommandError
from storybus_client import StoryConflict


class Command(BaseCommand):
    help = "Create or change a story of this desk"

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("slug")
        parser.add_argument("headline")
        parser.add_argument("--picture", action="append", default=[])
        parser.add_argument("--kill", action="store_true")

    def handle(self, *args: object, **options: Any) -> None:
        fields = {
            "headline": options["headline"],
            "pictures": options["picture"],
            "is_killed": options["kill"],
        }
        try:
            Plan.objects.update_or_create(slug=options["slug"], defaults=fields)
        except StoryConflict as conflict:
            raise CommandError(conflict) from None
