"""The loop around a handler, for both consumers."""

import asyncio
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
from ._held import Ack, Delivery, HeldStory
from ._latest import Latest
from ._message import Message, Received
from ._queue import MOST_HANDLES, Queue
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
        #: By story, while a suspect gets its own visibility timeout.
        self._spreads: dict[object, Future[None]] = {}
        self._acknowledging = 0
        #: The story of each handled message whose acknowledgment waits, and until when.
        self._handled: list[HeldStory] = []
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
        """Ends every task, acknowledges what is handled, and returns the messages that are left."""
        self.stop()
        try:
            kinds = [self._receives, self._workers, self._returns, self._spreads]
            await self._cancel([task for kind in kinds for task in kind.values()], _STOP_SECONDS)
            if self._handled:
                self._begin_ack()
            # A cancelled acknowledgment may not have been sent, and the bus takes it twice.
            last_calls = [partial(self._queue.send_ack, it) for it in self._queue.open_acks]
            tasks = [self._spawn(self._background, object(), it) for it in last_calls]
            tasks.append(self._spawn(self._background, "return", self._queue.return_all))
            await self._runtime.wait_all(tasks, _STOP_SECONDS)
        finally:
            self.is_closed = True
            await self._cancel(list(self._background.values()), 1)

    def _dispatch(self) -> None:
        now, concurrency = self._runtime.now(), self._settings.concurrency
        if now >= self._ack_at:
            self._ack_in_background()
        ready, waiting = [], []
        for story in list(self._queue.held.values()):
            if story.id in self._workers or story.id in self._returns or story.id in self._spreads:
                continue
            match self._schedule.next_step(story, now):
                case "handle":
                    ready.append(story)
                case "wait":
                    waiting.append(story)
                case "forget":
                    self._queue.forget(story)
                case "spread":
                    story.offset = self._schedule.next_offset()
                    self._spawn(self._spreads, story.id, partial(self._queue.extend, [story]))
                case "return" if len(self._returns) < _MOST_RETURNS:
                    self._spawn(self._returns, story.id, partial(self._return, story))
        if self._queue.postponed and not self._schedule.is_failing and None not in self._returns:
            delay = self._settings.delay_after(max(self._queue.max_receives - 1, 1))
            self._schedule.expect_retry(now + delay, now)
            self._spawn(self._returns, None, partial(self._queue.recall_postponed, delay))
        # New messages first, which must not lose their receive behind retries.
        ready.sort(key=lambda it: it.first.failed_at)
        # The next receive runs at the same time as an acknowledgement. The next handler does not.
        free = concurrency - len(self._workers)
        room = free + self._acknowledging - len(ready) - len(self._spreads)
        wanted = min(room, self._schedule.most_receives(now))
        if free > len(ready):
            ready += self._schedule.take_probe(waiting, now)
        for story in ready[:free]:
            self._spawn(self._workers, story.id, partial(self._handle, story))
        for _number in range(wanted - len(self._receives)):
            self._spawn(self._receives, object(), self._receive)

    def _spawn(
        self, tasks: dict[object, Future[None]], key: object, work: Callable[[], Awaitable[Any]]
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
            stories = await self._queue.receive(most, may_wait=may_wait)
            schedule.received(stories, self._receives_began, now())
        finally:
            self._receives_began.remove(began)
        # One at a time, so that the pause begins before more of them have used their last receive.
        if not (stories or self._workers) and (due := schedule.next_to_release(now())):
            await self._return(due)

    async def _handle(self, story: HeldStory) -> None:
        message, drops = story.first.message, self._settings.drop_outdated
        try:
            if not (drops and await self._latest.is_outdated(message)):
                if self._stopping.done():
                    return
                await self._call(story)
                if drops and message.story:
                    self._latest.note_handled(message)
        except Reject as reject:
            reason = _as_reason(str(reject)) or "rejected by the consumer"
            await self._reject(story, reason)
        except Exception as error:
            await self._retry(story, error)
        else:
            self._note_handled(story)
            await self._ack_soon(story)

    def _note_handled(self, story: HeldStory) -> None:
        story.handled.append(self._queue.take_first(story))
        self._handled.append(story)

    async def _ack_soon(self, story: HeldStory) -> None:
        """Acknowledges what is handled, unless that can wait for others of the story's receive."""
        has_room = len(self._handled) < MOST_HANDLES
        if has_room and not self._stopping.done() and self._schedule.can_ack_later(story):
            # After the story's last message, its visibility timeout is not extended any more.
            now = self._runtime.now()
            wait = min(_ACK_SECONDS, (story.hidden_until - now) / 3)
            self._ack_at = min(self._ack_at, now + wait)
            return
        is_last = not self._queue.is_held(story)
        self._acknowledging += is_last
        resolve(self._changed)
        try:
            await self._ack()
        finally:
            self._acknowledging -= is_last

    def _begin_ack(self) -> Ack:
        ack = self._queue.begin_ack(self._handled)
        self._handled = []
        self._ack_at = math.inf
        return ack

    def _ack_in_background(self) -> None:
        if self._handled:
            self._spawn(self._returns, object(), partial(self._queue.send_ack, self._begin_ack()))

    async def _ack(self) -> None:
        if self._handled:
            await self._queue.send_ack(self._begin_ack())

    async def _call(self, story: HeldStory) -> None:
        delivery = story.first
        warn_after, limit = self._settings.warn_after, self._settings.handler_timeout
        # A handler may change the envelope, and the next attempt must not see that.
        message = copy.copy(delivery.message)
        Message.__init__(message, delivery.message)
        began, call = self._runtime.now(), self._start_handler(message)
        self._calls.add(ended := self._runtime.future())
        # Callbacks run in order. So this one has run if the call ends before a cancellation.
        ended_first = self._runtime.future()
        call.add_done_callback(lambda _: resolve(ended_first))
        try:
            await self._runtime.wait([call], warn_after)
            if not call.done():
                text = f"the handler of {message.message_id} takes more than {warn_after:g} s"
                self._slow[delivery] = text
                log.warning("storybus: %s", text)
                await self._runtime.wait([call], began + limit - self._runtime.now())
            if not call.done():
                raise HandlerTimeout(f"the handler has reached its handler_timeout of {limit:g} s")
        except asyncio.CancelledError:
            # The loop is aborted just after the handler has succeeded. `close` acknowledges that.
            has_returned = call.done() and not call.cancelled() and call.exception() is None
            # A handler that was cancelled too may have caught that, and left its work undone.
            is_complete = ended_first.done() or not _may_be_interrupted(call)
            if has_returned and is_complete and call.result() is None:
                self._note_handled(story)
                self._begin_ack()
            raise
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

    async def _retry(self, story: HeldStory, error: Exception) -> None:
        delivery = story.first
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
                await self._return(story)
            case "reject":
                await self._reject(story, reason)
            case "postpone":
                await self._queue.postpone(story)
        if self._schedule.is_paused and not was_paused:
            log.warning("storybus: %s", _PAUSED)

    def _delay(self, delivery: Delivery) -> int:
        return round(max(delivery.due_at - self._runtime.now(), 0))

    async def _return(self, story: HeldStory) -> None:
        await self._ack()
        if story.first.failure:
            self._schedule.expect_retry(story.first.due_at, self._runtime.now())
        await self._queue.nack([story], self._delay(story.first))

    async def _reject(self, story: HeldStory, reason: str) -> None:
        await self._ack()
        await self._queue.reject(story, reason)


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


def _may_be_interrupted(call: Future[Any]) -> bool:
    """Nothing interrupts a thread."""
    return isinstance(call, asyncio.Task) and call.cancelling() > 0


def _as_reason(text: str) -> str:
    return text.encode(errors="replace").decode().strip()[:1000]
