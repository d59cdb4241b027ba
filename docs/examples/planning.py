import sqlite3
from storybus_client import StoryOutbox, som

stories = StoryOutbox({"system_id": "demo-ncs", "system_type": "ncs"})
db = sqlite3.connect("planning.db", timeout=10)
stories.create_table(db)

picture: som.Asset = {"asset_id": "stage-1", "asset_type": "STILL", "status": "READY"}
planned: som.StoryState = {
    "story_id": "festival", "slug": "FESTIVAL", "headline": "Harbour festival opens on Friday",
    "story_type": "PLANNED", "assets": [picture],
}
active: som.StoryState = {
    **planned, "story_type": "ACTIVE", "assets": [],                      # the picture is deleted
    "lifecycle": {"phase": "DEVELOPING", "phase_entered_at": "2026-10-09T16:00:00Z"},
}
killed: som.StoryState = {**active, "story_type": "KILLED"}

for state in planned, active, killed:
    with db:                                    # one transaction: write your own rows in it too
        stories.save(db, state)
