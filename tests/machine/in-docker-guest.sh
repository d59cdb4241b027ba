# What an operator does with Docker and Compose. `guest` runs it as a user with sudo, in the group docker.
# The files that it sources are the guides' own blocks, which set `image` and `backup`.
# shellcheck shell=bash disable=SC1091,SC2154
set -euo pipefail
cd ~
# The output is a serial line, which Compose would fill with its animation.
export COMPOSE_ANSI=never COMPOSE_PROGRESS=plain
trap '[ $? = 0 ] || { docker ps --all; docker logs --tail 30 bus; }' EXIT

in_bus() { docker exec bus storybus "$@"; }
wait_for_bus() { in_bus ping --local --patience 2m; }
has_only_the_backed_up_workspace() { # CONTAINER
  local listed
  listed=$(docker exec "$1" storybus workspaces list)
  [[ $listed == *before* && $listed != *after* ]]
}

. ./container.sh
grep -q client_secret credentials.json

echo "-- backup and restore"
in_bus workspaces create before
. ./container-backup.sh
in_bus workspaces create after
. ./container-restore.sh
wait_for_bus
has_only_the_backed_up_workspace bus
busybox wget -qO- http://127.0.0.1:8787/healthz
docker rm --force bus

echo "-- a restore into /data"
docker run --rm -v misplaced:/data -v /backup:/backup:ro "$image" restore "$backup" /data >/dev/null
docker run -d --name bus -v misplaced:/data "$image"
wait_for_bus
docker logs bus 2>&1 | grep "a new, empty bus"
docker rm --force bus

echo "-- root's restore, served with TLS on another port"
sudo chown -R root: /backup
docker run --rm --user 0 -v copied:/data -v /backup:/backup:ro "$image" restore "$backup" storybus-data >/dev/null
mkdir tls
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls/key.pem -out tls/cert.pem \
  -subj /CN=bus.example.org -addext subjectAltName=DNS:bus.example.org
sudo chown -R 65532 tls
docker run -d --name bus -v copied:/data -v "$PWD/tls:/tls:ro" -e STORYBUS_ADDR=:8443 \
  -e STORYBUS_TLS_CERT=/tls/cert.pem -e STORYBUS_TLS_KEY=/tls/key.pem "$image"
timeout 180 sh -c 'until docker inspect --format "{{.State.Health.Status}}" bus | grep -x healthy; do sleep 3; done'
docker rm --force bus

echo "-- Compose, as seen from this machine and from another container"
. ./compose.sh
metadata=v1/.well-known/oauth-authorization-server
busybox wget -qO- "http://127.0.0.1:8787/$metadata" | grep -F http://127.0.0.1:8787/v1/oauth/token
docker run --rm --no-healthcheck --network storybus_default -v /usr/bin/busybox:/busybox:ro --entrypoint /busybox \
  "$image" wget -qO- "http://storybus:8787/$metadata" | grep -F http://storybus:8787/v1/oauth/token

echo "-- Compose on the restored volume"
docker rm --force storybus-storybus-1
sudo sed -i 's/^  data:$/  data: {name: storybus-restored, external: true}/' packaging/container/compose.yaml
. ./compose.sh
has_only_the_backed_up_workspace storybus-storybus-1
printf '\n%s passed\n' "$STEP"
