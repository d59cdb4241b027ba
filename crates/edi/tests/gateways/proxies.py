"""Reverse proxies on loopback, with their default timeouts of 60 seconds."""

import shutil
import socket
import subprocess

from hub import free_port, until

NGINX = """
daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    %s
    server {
        listen 127.0.0.1:%d;
        error_page 502 504 = @maintenance;
        location / { proxy_pass http://127.0.0.1:%d; }
        location = /other { }
        location @maintenance { add_header Retry-After 5 always; return 503; }
    }
}
"""
RATE_LIMIT = """
    limit_req_zone $binary_remote_addr zone=partners:1m rate=5r/s;
    limit_req zone=partners burst=5 nodelay;
    limit_req_status 429;
"""


def program(name):
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    assert found, f"{name} is missing: apt-get install nginx-light varnish"
    return found


def nginx(folder, port, backend, limits=""):
    """With a maintenance page."""
    (folder / "nginx.conf").write_text(NGINX % (limits, port, backend))
    return [program("nginx"), "-e", "stderr", "-p", folder, "-c", "nginx.conf"]


def rate_limited_nginx(folder, port, backend):
    return nginx(folder, port, backend, RATE_LIMIT)


def varnish(folder, port, backend):
    addresses = ["-a", f"127.0.0.1:{port}", "-b", f"127.0.0.1:{backend}", "-T", "none"]
    return [program("varnishd"), "-F", "-j", "none", "-n", folder, *addresses]


class Proxy:
    def __init__(self, kind, folder, backend):
        self.port = free_port()
        folder.mkdir()
        self.child = subprocess.Popen(kind(folder, self.port, backend), stdin=subprocess.DEVNULL)
        until(self.listens)

    def listens(self):
        assert self.child.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def kill(self):
        self.child.terminate()
        self.child.wait()
