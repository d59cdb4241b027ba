"""One instance of a function that reaches AWS's own host names through the proxy. It needs root."""

import contextlib
import dataclasses
import pathlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

from runtime_api import PATIENCE, Json, RuntimeApi, peak_memory, processor_milliseconds
from tls_proxy import Step, TlsProxy

# Mounts the files of the folder $0, says so, and waits for a line before it starts the function.
LAUNCH = 'for f in hosts nsswitch.conf; do mount --bind "$0/$f" /etc/$f || exit; done'
LAUNCH += '; echo; read go; exec "$@" >/dev/null'


@dataclasses.dataclass(frozen=True)
class Call:
    """An answer, and what the instance has spent since the call before."""

    answer: Json
    milliseconds: float
    steps: list[Step]


class Instance:
    def __init__(self, process: subprocess.Popen[bytes], api: RuntimeApi, steps: list[Step]):
        self.process = process
        self.api = api
        self.steps = steps
        self.counted = self.spent()

    def spent(self) -> float:
        return processor_milliseconds(self.process.pid)

    def memory(self) -> float:
        return peak_memory(pathlib.Path(f"/proc/{self.process.pid}"))

    def call(self, event: Json) -> Call:
        self.process.send_signal(signal.SIGCONT)
        self.api.events.put(event)
        answer = self.api.answers.get(timeout=PATIENCE)
        self.api.is_waiting.get(timeout=PATIENCE)
        time.sleep(0.02)
        self.process.send_signal(signal.SIGSTOP)  # as Lambda freezes an instance
        call = Call(answer, self.spent() - self.counted, self.steps.copy())
        self.counted += call.milliseconds
        self.steps.clear()
        return call


@contextlib.contextmanager
def start_instance(
    command: list[str], env: dict[str, str], proxy: TlsProxy, timeout: int = 15
) -> Iterator[Instance]:
    """`timeout` is the function's limit for a call, in seconds."""
    etc, steps = proxy.listen()
    local_only = ("AWS_ENDPOINT_URL", "STORYBUS_GRANTS_SECONDS")
    env = {name: value for name, value in env.items() if name not in local_only}
    env |= {"SSL_CERT_FILE": str(proxy.roots), "AWS_CA_BUNDLE": str(proxy.roots)}
    env["PATH"] = "/usr/bin:/bin"
    with RuntimeApi(timeout) as api:
        threading.Thread(target=api.serve_forever, daemon=True).start()
        env["AWS_LAMBDA_RUNTIME_API"] = f"127.0.0.1:{api.server_port}"
        command = ["unshare", "--mount", "sh", "-c", LAUNCH, str(etc), *command]
        process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        try:
            assert process.stdin
            assert process.stdout
            if not process.stdout.readline():
                sys.exit("cannot give the function a hosts file of its own: run this as root")
            instance = Instance(process, api, steps)
            process.stdin.close()
            api.is_waiting.get(timeout=PATIENCE)
            yield instance
        finally:
            process.kill()
            process.wait()
            api.events.put(None)
            api.shutdown()
