// Uses the server at the URL in the first argument through node-redis, with its default settings.
const assert = require("node:assert/strict");
const { createClient } = require("redis");

async function main() {
  const client = await createClient({ url: process.argv[2] }).connect();
  assert.equal(await client.get("{u}name"), null);
  assert.equal(await client.set("{u}name", "ann", { EX: 1000 }), "OK");
  assert.equal(await client.set("{u}name", "bob", { NX: true }), null);
  assert.ok((await client.ttl("{u}name")) > 0);
  assert.deepEqual(await Promise.all([client.incr("{u}n"), client.incrBy("{u}n", 5)]), [1, 6]);
  assert.deepEqual(await client.mGet(["{u}name", "{u}absent", "{u}n"]), ["ann", null, "6"]);
  await assert.rejects(client.incr("{u}name"), /not an integer/);
  assert.equal((await client.configGet("appendonly")).appendonly, "yes");
  assert.match(await client.info(), /shard0/);
  const keys = [];
  for await (const page of client.scanIterator()) {
    keys.push(...page);
  }
  assert.equal(await client.del(keys), 2);
  await client.close();
  console.log("done");
}

main();
