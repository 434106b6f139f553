const { once } = require('events');
const { readFileSync } = require('fs');
const { setTimeout: sleep } = require('timers/promises');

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

async function main() {
  console.log('ready');
  await once(process.stdin, 'data');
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
