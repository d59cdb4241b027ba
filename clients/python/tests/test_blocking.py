"""The blocking clients in a program with threads, forks or greenlets of its own."""

import contextlib
import socket
import subprocess
import sys
import threading
import time

import httpx
import pytest
from storybus_client import Consumer, Producer, Unavailable
from support import Scripted, accepted, label, story


def run(script, bus):
    start = f"P, C, BODY = {bus.producer.login!r}, {bus.consumer.login!r}, {story().body!r}\n"
    done = subprocess.run([sys.executable, "-c", start + script], capture_output=True, timeout=100)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode().split()


def test_django_works_under_gevent(bus):
    script = """
from gevent import monkey; monkey.patch_all()
from django.conf import settings
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})
from django.db import connection
from storybus_client import Consumer, Inbox, Producer
Producer(**P).publish(BODY)
consumer, inbox = Consumer(**C), Inbox("desk")
inbox.create_table(connection)
consumer.run(lambda it: print(inbox.handle(connection, it, lambda *_: consumer.stop())))
"""
    assert run(script, bus) == ["True"]


def test_a_producer_has_no_thread_and_a_forked_child_has_the_usual_signals(bus):
    script = """
import multiprocessing, threading, time
from storybus_client import Consumer, Producer
Producer(**P).publish(BODY)
print(threading.active_count())
def handle(_):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[20])
    child.start(), child.terminate(), child.join(), print(child.exitcode), consumer.stop()
(consumer := Consumer(**C)).run(handle)
"""
    assert run(script, bus) == ["1", "-15"]


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_signal_that_does_not_wake_the_main_thread_stops_the_loop(bus, concurrency):
    script = f"""
import signal, threading
from storybus_client import Consumer, Producer
Producer(**P).publish(BODY)
later = threading.Timer(0.1, signal.raise_signal, [signal.SIGTERM])
(consumer := Consumer(**C)).run(lambda _: later.start(), concurrency={concurrency})
print(consumer.health().state)
"""
    assert run(script, bus) == ["stopped"]


def test_a_header_that_trickles_ends_at_the_timeout():
    def serve():
        with server.accept()[0] as client, contextlib.suppress(OSError):
            client.sendall(b"HTTP/1.1 200 OK\r\nx: ")
            for _ in range(500):
                client.sendall(b"x")
                time.sleep(0.02)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        login = {"url": f"http://127.0.0.1:{server.getsockname()[1]}", "client_id": "p1"}
        with pytest.raises(Unavailable, match="did not answer within"):
            Producer(**login, client_secret="s", timeout=0.3, patience=0).publish(story())


def test_a_blocking_client_takes_an_async_transport():
    async def answer(request):
        return httpx.Response(202, json=accepted(request.content))

    with Producer(**Scripted(answer).options()) as producer:
        assert not producer.publish(story()).duplicate


def test_handlers_run_side_by_side_and_one_can_end_the_program(bus):
    Producer(**bus.producer.login).publish_all(map(story, "abc"))
    together = threading.Barrier(3)
    with pytest.raises(SystemExit):
        Consumer(**bus.consumer.login).run(lambda _: together.wait(50) or sys.exit(), concurrency=3)


def test_the_loop_goes_on_without_a_thread_that_hangs(bus):
    for name in "ab":
        bus.producer.publish(story(name).body)
    consumer, release, ended = Consumer(**bus.consumer.login), threading.Event(), []

    def handle(message):
        if label(message) == "a1":
            release.wait(50)
        ended.append(label(message))
        consumer.stop()

    consumer.run(handle, handler_timeout=0.2)
    assert ended == ["b1"]
    release.set()
