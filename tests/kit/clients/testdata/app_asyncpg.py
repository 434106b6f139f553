import asyncio
import threading

from application import CURSOR_ROWS, PROCESS, load, pause, report, run
from configuration import create_pool

INSERT = "INSERT INTO client_writes (process, number) VALUES ($1, $2)"

pool = None
pool_lock = asyncio.Lock()


async def get_pool():
    global pool
    async with pool_lock:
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


async def send_load(connection):
    """Also watches the connection, so that its loss is reported even while the copy waits for room in the socket."""
    copy = asyncio.create_task(connection.copy_to_table("client_loads", columns=["line"], source=load()))
    while not copy.done():
        assert not connection.is_closed()
        await asyncio.wait([copy], timeout=0.25)
    await copy


async def handle(name, kind, sql):
    database = await get_pool()
    async with database.acquire() as connection:
        if kind == "cursor":
            async with connection.transaction():
                cursor = await connection.cursor(sql)
                await cursor.fetchrow()
                await asyncio.to_thread(pause, name)
                assert len(await cursor.fetch(CURSOR_ROWS)) == CURSOR_ROWS - 1
        elif kind == "idle":
            await connection.execute(sql)
            await asyncio.to_thread(pause, name)
            await connection.execute(sql)
        elif kind == "send":  # asyncpg writes the statement itself
            report("started", name)
            await send_load(connection)
        else:
            report("started", name)
            await connection.execute(sql)


def blocking(request):
    return lambda *args: asyncio.run_coroutine_threadsafe(request(*args), loop).result()


# The event loop also runs between requests, as in a server, so the pool notices closed connections.
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
run(blocking(copy_sample), blocking(write), blocking(write_in_transaction), blocking(handle))
