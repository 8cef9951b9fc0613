// Started by node_redis.py with the ports of the nodes; the first one outlives the failover. node-redis 4 has no client for Sentinel.
const assert = require("assert");
const { once } = require("events");
const { createClient, createCluster } = require("redis");

const rootNodes = process.argv.slice(2).map((port) => ({ url: `redis://127.0.0.1:${port}` }));
setTimeout(() => assert.fail("not done within 60 s"), 60000);

async function connected(client) {
  await client.connect();
  return client;
}

async function main() {
  const cluster = await connected(createCluster({ rootNodes, useReplicas: true }).on("error", () => {}));
  for (let number = 0; number < 100; number++) {
    await cluster.set(`key:${number}`, `${number}`);
    assert.strictEqual(await cluster.get(`key:${number}`), `${number}`, "no replica is stale");
  }
  assert.deepStrictEqual(await cluster.mGet(["key:1", "key:2"]), ["1", "2"], "keys of several slots");
  assert.deepStrictEqual(await cluster.multi().incr("a").incr("b").exec(), [1, 1]);

  const plain = await connected(createClient(rootNodes[0]));
  let [count, end] = [0, Infinity];
  once(process.stdin, "data").then(() => { end = count + 50; });
  console.log("failover");
  while (count < end) assert.strictEqual(await plain.incr("count"), ++count);

  // The first cluster client waits for its dead master (docs/reference/clients.md); a new one finds the next.
  const again = await connected(createCluster({ rootNodes }));
  assert.strictEqual(await again.incr("count"), count + 1);
  console.log(`node-redis ${require("redis/package.json").version}: ${count} increments through the failover`);
  process.exit(0);
}
main();
