"""Runs examples/wordpress in Debian's WordPress, which it unpacks into a temporary folder.

Only `just wordpress` runs this file, because it downloads that package.
"""

import base64
import contextlib
import json
import shutil
import socket
import subprocess
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from devtools import ROOT
from devtools.program import DIRECT
from devtools.servers import free_port
from vendor import until

CONFIG = """<?php
define('DB_NAME', '{database}');
define('DB_USER', 'root');
define('DB_PASSWORD', '');
define('DB_HOST', '127.0.0.1:{database_port}');
define('DB_CHARSET', 'utf8mb4');
define('WP_HOME', 'http://127.0.0.1:{port}');
define('WP_SITEURL', WP_HOME);
define('WP_ENVIRONMENT_TYPE', 'local');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('AUTOMATIC_UPDATER_DISABLED', true);
define('DISABLE_WP_CRON', true);
define('STORYBUS_SYSTEM_ID', 'demo-ncs');
$table_prefix = 'wp_';
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
"""
# WordPress asks for updates, sends pings and writes mails.
OFFLINE = """<?php
add_filter('pre_http_request', fn () => new WP_Error('offline', 'offline'));
add_filter('pre_wp_mail', '__return_true');
"""
INSTALL = """
require_once ABSPATH . 'wp-admin/includes/upgrade.php';
wp_install('News', 'admin', 'admin@news.example', false);
foreach (['ann', 'ben'] as $name) {
    $id = wp_insert_user(['user_login' => $name, 'user_pass' => $name, 'role' => 'editor']);
    $logins[$name] = WP_Application_Passwords::create_new_application_password(
        $id, ['name' => 'test'])[0];
}
echo json_encode($logins);
"""
PUBLIC = ["link.committed", "telling.started"]
WITHDRAWN = ["telling.ended", "link.withdrawn"]


class WordPress:
    def __init__(self, vendor):
        self.folder, self.port = vendor.folder, free_port()
        subprocess.run(["apt-get", "download", "wordpress"], cwd=self.folder, check=True)
        [package] = self.folder.glob("wordpress*.deb")
        subprocess.run(["dpkg-deb", "--extract", package, self.folder / "package"], check=True)
        self.root = self.folder / "package/usr/share/wordpress"
        names = {"database": vendor.database, "database_port": vendor.server.port}
        (self.root / "wp-config.php").write_text(CONFIG.format(port=self.port, **names))
        (plugins := self.root / "wp-content/mu-plugins").mkdir(parents=True)
        (plugins / "offline.php").write_text(OFFLINE)
        self.logins = json.loads(self.php(INSTALL, "define('WP_INSTALLING', true);"))
        shutil.copy(ROOT / "examples/wordpress/storybus.php", plugins)
        self.servers = []

    def php(self, code, before=""):
        load = f"$_SERVER['HTTP_HOST'] = '127.0.0.1'; {before} require 'wp-load.php';"
        return subprocess.check_output(["php", "-r", load + code], cwd=self.root, text=True)

    def start(self):
        """Each editor has a server, because PHP's own answers one request at a time."""
        self.ports = {"ann": self.port, "ben": free_port()}
        for port in self.ports.values():
            with (self.folder / "php.log").open("a") as log:
                command = ["php", "-S", f"127.0.0.1:{port}"]
                self.servers.append(subprocess.Popen(command, cwd=self.root, stderr=log))

            def listens(port=port):
                with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                    return True

            until(listens)

    def stop(self):
        while self.servers:
            self.servers[-1].kill()
            self.servers.pop().wait()

    def call(self, editor, method, path="", **members):
        url = f"http://127.0.0.1:{self.ports[editor]}/?rest_route=/wp/v2/posts{path}"
        login = base64.b64encode(f"{editor}:{self.logins[editor]}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        request = urllib.request.Request(url, json.dumps(members).encode(), headers, method=method)
        with DIRECT.open(request, timeout=60) as answer:
            return json.load(answer)


@pytest.fixture
def site(vendor):
    site = WordPress(vendor)
    site.start()
    yield site
    site.stop()
    print((vendor.folder / "php.log").read_text()[-3000:])


def test_a_day_with_two_editors_and_a_restart_of_each_part(vendor, desk, site):
    def create(title, status):
        return site.call("ann", "POST", title=title, status=status)["id"]

    def edit(post, editor="ben", **members):
        site.call(editor, "POST", f"/{post}", **members)

    desk.start()
    busy, unpublished, trashed, killed, missed = (create(it, "publish") for it in "ABCDE")
    spiked = create("A draft", "draft")

    def type_headlines(editor):
        for number in range(15):
            edit(busy, editor, title=f"Το λιμάνι & 🚢 {editor} {number}")

    with ThreadPoolExecutor() as threads:
        list(threads.map(type_headlines, ["ann", "ben"]))
    desk.stop()
    edit(unpublished, status="draft")
    desk.start()
    desk.restart_bus()
    site.call("ben", "DELETE", f"/{trashed}")
    vendor.server.kill()
    vendor.server.start()
    edit(unpublished, status="publish")
    site.stop()
    site.start()
    edit(unpublished, status="draft")

    vendor.sql("RENAME TABLE storybus_saves TO away")
    edit(missed, status="draft")
    with pytest.raises(urllib.error.HTTPError, match="500"):
        site.call("ann", "DELETE", f"/{killed}&force=true")
    vendor.sql("RENAME TABLE away TO storybus_saves")
    for post in killed, spiked:
        site.call("ann", "DELETE", f"/{post}&force=true")
    site.php("do_action('storybus_repeat');")

    assert set(desk.results()) == {"delivered", "unchanged"}
    for post, story_type, status, events in [
        (busy, "ACTIVE", "READY", PUBLIC),
        (unpublished, "ACTIVE", "IN_PRODUCTION", (PUBLIC + WITHDRAWN) * 2),
        (trashed, "ACTIVE", "INVALIDATED", PUBLIC + WITHDRAWN),
        (missed, "ACTIVE", "IN_PRODUCTION", PUBLIC + WITHDRAWN),
        (killed, "KILLED", "INVALIDATED", PUBLIC + WITHDRAWN),
        (spiked, "SPIKED", "INVALIDATED", []),
    ]:
        last = desk.snapshots(f"demo-ncs-{post}")[-1]
        assert (last["story_type"], last["assets"][0]["status"]) == (story_type, status)
        [group] = {it["correlation_id"] for it in desk.got if it["payload"] is last}
        types = [it["message_type"] for it in desk.got if it["correlation_id"] == group]
        assert [it for it in types if it != "story.context"] == events
    [(title,)] = vendor.sql("SELECT post_title FROM wp_posts WHERE ID = %s", busy)
    assert desk.headlines(f"demo-ncs-{busy}")[-1] == title.replace("&amp;", "&")
    count = len(desk.received())
    site.php("do_action('storybus_repeat');")
    desk.results()
    assert len(desk.received()) == count
