# A bus for development, with the clients of bus.toml: docker compose up --wait
# This machine reaches it at http://127.0.0.1:8787, and other services at http://storybus:8787.
name: storybus

services:
  storybus:
    image: localhost/storybus:0.16.0
    pull_policy: never
    ports:
      - 127.0.0.1:8787:8787
    environment:
      STORYBUS_DEFINITIONS: /etc/storybus.toml
    volumes:
      - data:/data
      - ./bus.toml:/etc/storybus.toml:ro
    read_only: true
    cap_drop: [ALL]
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  data:
