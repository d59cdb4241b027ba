import datetime, json, sqlite3, uuid

DESK = uuid.uuid5(uuid.NAMESPACE_DNS, "planning.example")            # a domain that you own

def save_story(connection, slug, headline):
    with connection:                                                 # one transaction
        number, = connection.execute(
            "INSERT INTO stories (slug, headline, number) VALUES (?, ?, 1) ON CONFLICT (slug)"
            " DO UPDATE SET headline = excluded.headline, number = stories.number + 1"
            " RETURNING number",
            (slug, headline)).fetchone()
        message_id = str(uuid.uuid5(DESK, f"story/{slug}/{number}"))
        correlation_id = str(uuid.uuid5(DESK, f"story/{slug}"))
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        envelope = json.dumps({
            "som_version": "1.0.0", "message_id": message_id, "correlation_id": correlation_id,
            "message_type": "story.context", "timestamp": now, "topic": f"som.story.context.{slug}",
            "originating_system": {"system_id": "demo-ncs", "system_type": "ncs"},    # yours
            "payload": {"story_id": slug, "slug": slug.upper(), "headline": headline,
                        "story_type": "PLANNED", "sequence_number": number, "updated_at": now},
        }).encode()
        connection.execute(
            "INSERT INTO sender_log (target, key, order_group, payload) VALUES ('bus', ?, ?, ?)",
            (message_id, correlation_id, envelope))

if __name__ == "__main__":
    planning = sqlite3.connect("planning.db", timeout=10)
    planning.execute("CREATE TABLE IF NOT EXISTS stories"
                     " (slug TEXT PRIMARY KEY, headline TEXT, number INTEGER)")
    save_story(planning, "harbour-festival", "Harbour festival opens on Friday")
    save_story(planning, "harbour-festival", "Harbour festival moved to Saturday")
