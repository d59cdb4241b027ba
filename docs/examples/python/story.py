from datetime import datetime, timezone
from storybus_client import Message, Producer, som

system: som.OriginatingSystem = {"system_id": "demo-ncs", "system_type": "ncs"}
story: som.StoryContext = {
    "story_id": "harbour", "slug": "HARBOUR", "headline": "Harbour reopens",
    "story_type": "PLANNED", "sequence_number": 1,
    "updated_at": datetime.now(timezone.utc).isoformat(),
}

with Producer() as producer:
    if present := producer.snapshot("harbour"):
        message = present.next_snapshot({"headline": "Harbour is open"}, system=system)
    else:
        message = Message.create("story.context", story, system=system)
    producer.publish(message)
    print(message.payload["sequence_number"], message.payload["headline"])
