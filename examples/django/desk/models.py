from typing import Any

from django.db import connection, models, transaction
from storybus_client import StoryOutbox, som

stories = StoryOutbox({"system_id": "demo-ncs", "system_type": "ncs"})


class Story(models.Model):
    """A story that the bus has delivered."""

    story_id = models.TextField(primary_key=True)
    headline = models.TextField()


class Plan(models.Model):
    """A story of this desk. Each change goes to the bus."""

    slug = models.TextField(primary_key=True)
    headline = models.TextField()
    pictures = models.JSONField(default=list)
    is_killed = models.BooleanField(default=False)

    def save(self, **options: Any) -> None:
        with transaction.atomic():
            super().save(**options)
            # The row is locked now. After `update_fields`, it can differ from this object.
            stories.save(connection, Plan.objects.get(pk=self.pk).state())

    def state(self) -> som.StoryState:
        return {
            "story_id": self.slug,
            "slug": self.slug.upper(),
            "headline": self.headline,
            "story_type": "KILLED" if self.is_killed else "PLANNED",
            "assets": [
                {"asset_id": it, "asset_type": "STILL", "status": "READY"} for it in self.pictures
            ],
        }
