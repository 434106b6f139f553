// node node-postgres.js URL SQL
const { Client } = require('pg');
(async () => {
  const client = new Client({ connectionString: process.argv[2] });
  await client.connect();
  const result = await client.query({ text: process.argv[3], rowMode: 'array' });
  console.log(result.rows[0][0]);
  await client.end();
})().catch((err) => { console.error(err); process.exit(1); });
