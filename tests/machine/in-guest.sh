# What an operator does on a new machine. `guest` runs one STEP in each boot, as a user with sudo.
# The files that it sources are the guides' own blocks.
# shellcheck shell=bash disable=SC1091
set -euo pipefail
cd ~
DROP_INS=/etc/systemd/system/storybus.service.d
trap '[ $? = 0 ] || sudo journalctl --no-pager --lines 30 --unit storybus' EXIT

set_up_clients() {
  . ./operator.sh
  . ./clients.sh
  PLANNING=$(storybus producers show planning --json | grep -oP '"client_id": ?"\K[^"]+')
  RUNDOWN=$(storybus consumers show rundown --json | grep -oP '"client_id": ?"\K[^"]+')
}

publish() { # FILE ANSWER
  [ -e "$1" ] || storybus example story.context --system-id ncs-1 >"$1"
  storybus publish "$1" --client-id "$PLANNING" --client-secret-file planning.secret | grep "^$2"
}

receive() { # FILE
  storybus pull --json --client-id "$RUNDOWN" --client-secret-file rundown.secret >received.json
  grep -qF "$(grep -oP '"message_id": ?"\K[^"]+' "$1")" received.json
}

wait_for_bus() { storybus ping --patience 2m "$@"; }

mount_disk() { # DEVICE DIRECTORY
  sudo mkdir -p "$2"
  # An emulated machine can need minutes to find its disks.
  echo "$1 $2 ext4 x-systemd.device-timeout=0 0 2" | sudo tee -a /etc/fstab
  sudo systemctl daemon-reload
  sudo mount "$2"
}

first_boot() {
  mount_disk /dev/vdb /var/lib/storybus
  mount_disk /dev/vdc /backup
  . ./install-deb.sh
  set_up_clients
  . ./first-message.sh

  echo "-- HTTPS on port 443, with secrets that other users cannot read"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout privkey.pem -out fullchain.pem \
    -subj /CN=bus.example.org -addext subjectAltName=DNS:bus.example.org
  export STORYBUS_CA_FILE=$PWD/fullchain.pem
  echo '{"issuer": "https://localhost:9/sso", "client_id": "bus", "client_secret": "secret", "claim": "groups",
    "redirect_url": "https://bus.example.org/console/sso", "roles": [{"value": "admins", "role": "admin"}]}' >sso.json
  sudo install -D -m 640 -g ssl-cert -t /etc/storybus sso.json
  echo STORYBUS_SSO=/etc/storybus/sso.json | sudo tee -a /etc/default/storybus
  . ./tls.sh
  [ ! -r /etc/storybus/privkey.pem ]

  echo "-- a kill"
  publish waiting.json accepted
  sudo systemctl kill --signal KILL storybus
  publish waiting.json duplicate
  declare -p PLANNING RUNDOWN "${!STORYBUS_@}" >variables.sh
}

second_boot() {
  publish waiting.json duplicate

  echo "-- backup and restore"
  . ./backup.sh
  . ./backup-timer.sh
  sudo systemctl start storybus-backup
  receive waiting.json
  for _ in first second; do
    . ./restore.sh
    sudo systemctl start storybus
    receive waiting.json
  done
  sudo mountpoint /var/lib/storybus

  echo "-- root repairs into the service's directory, and creates an operator"
  sudo systemctl stop storybus
  sudo find /var/lib/storybus -mindepth 1 -delete
  sudo storybus repair "$(find /backup -maxdepth 1 -name 'replaced-*' | head -n 1)" /var/lib/storybus
  sudo storybus serve --data /var/lib/storybus --new-operator >/dev/null &
  wait_for_bus --url http://127.0.0.1:8787
  # The restore script must leave the files of this bus alone.
  if bash restore.sh; then false; fi
  sudo sh -c 'kill "$(cat /var/lib/storybus/lock)"'
  wait
  [ -z "$(sudo find /var/lib/storybus -user root)" ]
  sudo systemctl start storybus
  publish waiting.json duplicate

  echo "-- an address that comes up late"
  echo 1 | sudo tee /proc/sys/net/ipv6/conf/lo/disable_ipv6
  echo 'STORYBUS_ADDR=[::1]:443' | sudo tee -a /etc/default/storybus
  if sudo systemctl restart storybus; then false; fi
  echo 0 | sudo tee /proc/sys/net/ipv6/conf/lo/disable_ipv6
  echo '::1 bus.example.org' | sudo tee -a /etc/hosts
  wait_for_bus

  echo "-- STORYBUS_DATA names another directory"
  sudo systemctl stop storybus
  sudo sed -i '\|/var/lib/storybus|d' /etc/fstab
  sudo umount /var/lib/storybus
  mount_disk /dev/vdb /srv/storybus
  echo STORYBUS_DATA=/srv/storybus | sudo tee -a /etc/default/storybus
  printf '[Service]\nStateDirectory=\nReadWritePaths=/srv/storybus\n' | sudo install -D /dev/stdin "$DROP_INS/override.conf"
  restart
  publish waiting.json duplicate
}

third_boot() {
  echo "-- an installation that finds a link"
  uninstall
  sudo ln -s /srv/storybus /var/lib/storybus
  . ./install-deb.sh
  wait_for_bus --url http://127.0.0.1:8787
  [ "$(sudo cat /srv/storybus/lock)" = "$(systemctl show --value --property MainPID storybus)" ]

  echo "-- an upgrade from the released package, with changed settings"
  uninstall
  sudo sed -i '\|/srv/storybus|d' /etc/fstab
  sudo umount /srv/storybus
  upgrade STORYBUS_ARCHIVE_DAYS=365
  [ ! -L /var/lib/storybus ]

  echo "-- the same with a disk at the private path, and an ignored STORYBUS_DATA"
  uninstall
  mount_disk /dev/vdb /var/lib/private/storybus
  sudo chmod 700 /var/lib/private
  sudo find /var/lib/private/storybus -mindepth 1 -delete
  upgrade STORYBUS_DATA=/srv/storybus
  . ./restore.sh
  sudo systemctl start storybus
  receive before.json
}

restart() {
  sudo systemctl daemon-reload
  sudo systemctl restart storybus
}

uninstall() {
  sudo dpkg --purge storybus
  sudo rm -rf /var/lib/storybus /backup/20* "$DROP_INS"
  sudo groupdel ssl-cert
  sudo userdel _storybus
  rm -f ./*.secret
}

upgrade() { # SETTING
  sudo dpkg --install released.deb
  echo "$1" | sudo tee -a /etc/default/storybus
  restart
  set_up_clients
  publish before.json accepted
  # The released program may lack a flag of today's backup script.
  sudo storybus backup /var/lib/storybus /backup/2026-01-01
  . ./install-deb.sh
  publish before.json duplicate
  receive before.json
  sudo storybus check /var/lib/storybus
}

[ ! -e variables.sh ] || . ./variables.sh
"$STEP"
echo "$STEP passed"
