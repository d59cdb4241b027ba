import asyncio, signal
from storybus_client import AsyncConsumer, Received

async def handle(message: Received) -> None:
    if story := message.story:
        print(story["story_id"], story["sequence_number"])

async def main() -> None:
    async with AsyncConsumer() as consumer:
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, consumer.stop)
        await consumer.run(handle, from_latest=True)

asyncio.run(main())
