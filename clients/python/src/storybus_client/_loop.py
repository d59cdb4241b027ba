"""The loop around a handler, for both consumers."""

import copy
import math
import traceback
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any, get_args

from ._connection import Connection
from ._errors import HandlerTimeout, Reject
from ._health import ConsumerHealth, State
from ._latest import Latest
from ._message import Message, Received
from ._queue import MOST_HANDLES, Delivery, Queue
from ._retry import log
from ._run_options import RunSettings
from ._runtime import Future, resolve
from ._schedule import Schedule

# How long a consumer that stops waits for the bus: to settle its messages, and to return the rest.
_STOP_SECONDS = 5
# How often the loop looks at the messages that it holds.
_TICK_SECONDS = 0.5
_MOST_RETURNS = 4
# How long a handled message waits for the others of its receive, to be acknowledged with them.
_ACK_SECONDS = 1
_PAUSED = "every message fails, so the consumer keeps them from the dead letters until one succeeds"

#: Starts the handler. The result is what it raised.
StartHandler = Callable[[Received], Future[Exception | None]]


class Loop:
    """One call of `run`."""

    def __init__(self, connection: Connection, start: StartHandler, settings: RunSettings) -> None:
        self.is_closed = False
        self._runtime = connection.runtime
        self._start_handler = start
        self._settings = settings
        self._queue = Queue(connection, settings.visibility)
        self._schedule = Schedule(self._queue, settings)
        self._latest = Latest(connection)
        self._error: BaseException | None = None
        self._stopping, self._aborted, self._changed = (self._runtime.future() for _ in range(3))
        self._background: dict[object, Future[None]] = {}
        self._receives_began: list[float] = []
        self._receives: dict[object, Future[None]] = {}
        #: By story, from the start of a handler until its message is settled.
        self._workers: dict[object, Future[None]] = {}
        #: By story, for messages that are settled without a handler.
        self._returns: dict[object, Future[None]] = {}
        self._acknowledging = 0
        #: Handled messages whose acknowledgment waits, and until when.
        self._handled: list[Delivery] = []
        self._ack_at = math.inf
        self._calls: set[Future[Any]] = set()
        self._slow: dict[Delivery, str] = {}

    def stop(self) -> None:
        resolve(self._stopping)

    def abort(self, error: BaseException) -> None:
        """Ends `run` without waiting for handlers."""
        if isinstance(error, Exception):
            self._fail(error)
        resolve(self._aborted)
        self.stop()

    def health(self) -> ConsumerHealth:
        reasons: dict[State, str | None] = {
            "failed": (str(self._error) or repr(self._error)) if self._error else None,
            "stopped": "the consumer was stopped" if self.is_closed else None,
            "disconnected": self._queue.failure,
            "paused": _PAUSED if self._schedule.is_paused else None,
            "slow": min(self._slow.copy().values(), default=None),
        }
        state: State = next((state for state in reasons if reasons[state]), "running")
        return ConsumerHealth(state, len(self._calls), reasons.get(state))

    async def run(self) -> None:
        self._spawn(self._background, "heartbeat", self._queue.keep_hidden)
        if self._settings.from_latest and not self._stopping.done():
            self._spawn(self._background, "replay", self._latest.replay)
        while not self._stopping.done():
            self._changed = self._runtime.future()
            self._dispatch()
            seconds = _TICK_SECONDS if self._queue.held else math.inf
            seconds = min(seconds, self._ack_at - self._runtime.now())
            await self._runtime.wait([self._changed, self._stopping], seconds)
        self._ack_in_background()
        await self._cancel(list(self._receives.values()), 1)
        for call in list(self._calls):
            await self._runtime.wait([call, self._aborted])
        if not self._aborted.done():
            await self._runtime.wait_all(
                [*self._workers.values(), *self._returns.values()], _STOP_SECONDS
            )
        if self._error:
            raise self._error

    async def close(self) -> None:
        """Ends every task, and returns the messages that are left."""
        self.stop()
        try:
            tasks = [*self._receives.values(), *self._workers.values(), *self._returns.values()]
            await self._cancel(tasks, _STOP_SECONDS)
            returning = self._spawn(self._background, "return", self._settle_rest)
            await self._runtime.wait([returning], _STOP_SECONDS)
        finally:
            self.is_closed = True
            await self._cancel(list(self._background.values()), 1)

    async def _settle_rest(self) -> None:
        await self._ack(self._take_handled())
        await self._queue.return_all()

    def _dispatch(self) -> None:
        now, concurrency = self._runtime.now(), self._settings.concurrency
        if now >= self._ack_at:
            self._ack_in_background()
        ready, waiting = [], []
        for story, (first, *_) in list(self._queue.held.items()):
            if story in self._workers or story in self._returns:
                continue
            match self._schedule.next_step(first, now):
                case "handle":
                    ready.append(first)
                case "wait":
                    waiting.append(first)
                case "forget":
                    del self._queue.held[story]
                case "return" if len(self._returns) < _MOST_RETURNS:
                    self._spawn(self._returns, story, partial(self._return, first))
        if self._queue.postponed and not self._schedule.is_failing and None not in self._returns:
            delay = self._settings.delay_after(max(self._queue.max_receives - 1, 1))
            self._spawn(self._returns, None, partial(self._queue.recall_postponed, delay))
        # New messages first, which must not lose their receive behind retries.
        ready.sort(key=lambda it: it.failed_at)
        # The next receive runs at the same time as an acknowledgement. The next handler does not.
        free = concurrency - len(self._workers)
        wanted = min(free + self._acknowledging - len(ready), self._schedule.most_receives(now))
        if free > len(ready):
            ready += self._schedule.take_probe(waiting, now)
        for delivery in ready[:free]:
            self._spawn(self._workers, delivery.story, partial(self._handle, delivery))
        for _number in range(wanted - len(self._receives)):
            self._spawn(self._receives, object(), self._receive)

    def _spawn(
        self, tasks: dict[object, Future[None]], key: object, work: Callable[[], Awaitable[None]]
    ) -> Future[None]:
        async def run() -> None:
            try:
                await work()
            except Exception as error:
                self._fail(error)
            finally:
                del tasks[key]
                resolve(self._changed)

        tasks[key] = self._runtime.spawn(run())
        return tasks[key]

    async def _cancel(self, tasks: list[Future[Any]], seconds: float) -> None:
        for task in tasks:
            task.cancel()
        await self._runtime.wait_all(tasks, seconds)

    def _fail(self, error: Exception) -> None:
        if not self._error:
            log.error("storybus: the consumer ends: %s", error)
            self._error = error
        self.stop()

    async def _receive(self) -> None:
        now, schedule = self._runtime.now, self._schedule
        self._receives_began.append(began := now())
        try:
            # While everything fails here, the waiting receive of another process goes first.
            most, may_wait = schedule.batch_size(began), not schedule.is_failing
            deliveries = await self._queue.receive(most, may_wait=may_wait)
            schedule.received(deliveries, self._receives_began[0], now())
        finally:
            self._receives_began.remove(began)
        # One at a time, so that the pause begins before more of them have used their last receive.
        if not (deliveries or self._workers) and (due := schedule.next_to_release(now())):
            await self._return(due)

    async def _handle(self, delivery: Delivery) -> None:
        message, drops = delivery.message, self._settings.drop_outdated
        try:
            if not (drops and await self._latest.is_outdated(message)):
                if self._stopping.done():
                    return
                await self._call(delivery)
                if drops and message.story:
                    self._latest.note_handled(message)
        except Reject as reject:
            reason = _as_reason(str(reject)) or "rejected by the consumer"
            await self._reject(delivery, reason)
        except Exception as error:
            await self._retry(delivery, error)
        else:
            await self._note_handled(delivery)

    async def _note_handled(self, delivery: Delivery) -> None:
        """Acknowledges the message, unless that can wait for others of its receive."""
        is_last = len(self._queue.story_of(delivery)) <= 1
        self._queue.forget([delivery])
        self._handled.append(delivery)
        has_room = len(self._handled) < MOST_HANDLES
        if has_room and not self._stopping.done() and self._schedule.can_ack_later(delivery):
            # Its visibility timeout is not extended any more.
            now = self._runtime.now()
            wait = min(_ACK_SECONDS, (delivery.hidden_until - now) / 3)
            self._ack_at = min(self._ack_at, now + wait)
            return
        self._acknowledging += is_last
        resolve(self._changed)
        try:
            await self._ack(self._take_handled(), own_story=delivery.story)
        finally:
            self._acknowledging -= is_last

    def _take_handled(self) -> list[Delivery]:
        handled = self._handled
        self._handled = []
        self._ack_at = math.inf
        return handled

    def _ack_in_background(self) -> None:
        if self._handled:
            self._spawn(self._returns, object(), partial(self._ack, self._take_handled()))

    async def _ack(self, handled: list[Delivery], own_story: str | None = None) -> None:
        """If that fails, the messages come again, so the rest of their stories returns too."""
        if not handled or await self._queue.settle("ack", handled):
            return
        for it in handled:
            rest = self._queue.held.get(it.story)
            is_free = it.story == own_story or it.story not in self._workers
            if rest and is_free and rest[0] in it.batch:
                await self._return(rest[0])

    async def _call(self, delivery: Delivery) -> None:
        warn_after, limit = self._settings.warn_after, self._settings.handler_timeout
        # A handler may change the envelope, and the next attempt must not see that.
        message = copy.copy(delivery.message)
        Message.__init__(message, delivery.message)
        began, call = self._runtime.now(), self._start_handler(message)
        self._calls.add(ended := self._runtime.future())
        try:
            await self._runtime.wait([call], warn_after)
            if not call.done():
                text = f"the handler of {message.message_id} takes more than {warn_after:g} s"
                self._slow[delivery] = text
                log.warning("storybus: %s", text)
                await self._runtime.wait([call], began + limit - self._runtime.now())
            if not call.done():
                raise HandlerTimeout(f"the handler has reached its handler_timeout of {limit:g} s")
        finally:
            self._slow.pop(delivery, None)
            self._calls.remove(ended)
            resolve(ended)
            if not call.done():
                await self._cancel([call], _STOP_SECONDS)
        error = InterruptedError("the handler was cancelled") if call.cancelled() else call.result()
        if error is not None:
            raise error
        if self._schedule.is_paused:
            log.warning("storybus: a message has succeeded, so the consumer goes on")
        self._schedule.succeeded(began, self._runtime.now())

    async def _retry(self, delivery: Delivery, error: Exception) -> None:
        described = type(error).__name__
        if self._settings.send_error_text:
            described = "".join(traceback.format_exception_only(error))
        reason, was_paused = (
            _as_reason(f"the handler failed: {described}"),
            self._schedule.is_paused,
        )
        step = self._schedule.failed(delivery, reason, self._runtime.now())
        outcome = {"return": f"comes again in {self._delay(delivery)} s", "reject": "is rejected"}
        name, text = delivery.message.message_id, outcome.get(step, "waits")
        log.error("storybus: %s failed, and %s", name, text, exc_info=error)
        match step:
            case "return":
                await self._return(delivery)
            case "reject":
                await self._reject(delivery, reason)
            case "postpone":
                await self._queue.postpone(self._queue.story_of(delivery))
        if self._schedule.is_paused and not was_paused:
            log.warning("storybus: %s", _PAUSED)

    def _delay(self, delivery: Delivery) -> int:
        return round(max(delivery.due_at - self._runtime.now(), 0)) if delivery.failure else 0

    async def _return(self, delivery: Delivery) -> None:
        await self._ack(self._take_handled())
        story, delay = self._queue.story_of(delivery), self._delay(delivery)
        await self._queue.settle("nack", story, delay_seconds=delay)

    async def _reject(self, delivery: Delivery, reason: str) -> None:
        await self._ack(self._take_handled())
        behind = self._queue.story_of(delivery)[1:]
        if not await self._queue.settle("reject", [delivery], reason=reason) and behind:
            await self._return(behind[0])


class Loops:
    """The loops of one consumer."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._loops: set[Loop] = set()
        self._is_stopped = False

    def add(self, start: StartHandler, settings: RunSettings) -> Loop:
        self._loops -= {it for it in self._loops.copy() if it.is_closed}
        self._loops.add(loop := Loop(self._connection, start, settings))
        if self._is_stopped:
            loop.stop()
        return loop

    def stop(self) -> None:
        self._is_stopped = True
        for loop in self._loops.copy():
            loop.stop()

    def health(self) -> ConsumerHealth:
        each = [loop.health() for loop in self._loops.copy()] or [ConsumerHealth("starting")]
        worst = min(each, key=lambda it: get_args(State).index(it.state))
        return replace(worst, in_progress=sum(it.in_progress for it in each))


def _as_reason(text: str) -> str:
    return text.encode(errors="replace").decode().strip()[:1000]
