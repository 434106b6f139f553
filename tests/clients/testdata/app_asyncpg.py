import asyncio
import threading

from application import PROCESS, run
from configuration import create_pool

INSERT = "INSERT INTO client_writes (process, number) VALUES ($1, $2)"

pool = None


async def get_pool():
    global pool
    if pool is None:
        pool = await create_pool()
    return pool


async def copy_sample():
    database = await get_pool()
    sample = await database.fetchrow("SELECT span, day, moment FROM client_samples WHERE id = $1", 1)
    await database.execute("INSERT INTO client_samples (process, span, day, moment) VALUES ($1, $2, $3, $4)", PROCESS, *sample)


async def write(number):
    await pool.execute(INSERT, PROCESS, number)


async def write_in_transaction(number):
    async with pool.acquire() as connection, connection.transaction():
        await connection.fetchval("SELECT day FROM client_samples WHERE id = $1", 1)
        await connection.execute(INSERT, PROCESS, number)


def blocking(request):
    return lambda *args: asyncio.run_coroutine_threadsafe(request(*args), loop).result()


# The event loop also runs between requests, as in a server, so the pool notices closed connections.
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
run(blocking(copy_sample), blocking(write), blocking(write_in_transaction))
