const { existsSync, readFileSync } = require('fs');
const { createInterface } = require('readline');
const { setTimeout: sleep } = require('timers/promises');
const Cursor = require('pg-cursor');

// The configuration is meant to be pasted into a module, so it exports nothing.
const pool = new Function('require', readFileSync('configuration.js', 'utf8') + '\nreturn pool;')(require);

const PROCESS = Number(process.env.PROCESS);
const INSERT = 'INSERT INTO client_writes (process, number) VALUES ($1, $2)';

async function copySample() {
  const result = await pool.query('SELECT span, day, moment FROM client_samples WHERE id = $1', [1]);
  const { span, day, moment } = result.rows[0];
  await pool.query('INSERT INTO client_samples (process, span, day, moment) VALUES ($1, $2, $3, $4)', [PROCESS, span, day, moment]);
}

async function write(number) {
  await pool.query(INSERT, [PROCESS, number]);
}

// Like most applications, this one returns the connection to the pool after an error too.
async function writeInTransaction(number) {
  const client = await pool.connect();
  try {
    await client.query('BEGIN');
    await client.query('SELECT day FROM client_samples WHERE id = $1', [1]);
    await client.query(INSERT, [PROCESS, number]);
    await client.query('COMMIT');
  } catch (error) {
    await client.query('ROLLBACK');
    throw error;
  } finally {
    client.release();
  }
}

async function attempt(request, number) {
  try {
    await request(number);
    return true;
  } catch (error) {
    console.log('error', String(error));
    return false;
  }
}

async function pause(name) {
  console.log('started', name);
  while (!existsSync('resume')) {
    await sleep(250);
  }
}

async function handle(name, kind, sql) {
  const client = await pool.connect();
  try {
    if (kind === 'cursor') {
      const cursor = client.query(new Cursor(sql));
      await cursor.read(1);
      await pause(name);
      const rest = await cursor.read(1000);
      if (rest.length !== 999) throw new Error('rows are missing');
      return;
    }
    if (kind === 'idle') {
      await client.query(sql);
      await pause(name);
    } else {
      console.log('started', name);
    }
    await client.query(sql);
  } finally {
    client.release();
  }
}

async function serve(lines) {
  for await (const line of lines) {
    const [name, kind, ...sql] = line.split(' ');
    handle(name, kind, sql.join(' ')).then(() => console.log('done', name), (error) => console.log('failed', name, String(error)));
  }
}

async function main() {
  console.log('ready');
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const first = await lines.next();
  if (first.value === 'serve') return serve(lines);
  while (!await attempt(copySample)) {
    await sleep(250);
  }
  for (let number = 1; ; number++) {
    if (await attempt(number % 2 ? write : writeInTransaction, number)) {
      console.log(`ack ${number}`);
    }
    await sleep(250);
  }
}

main();
