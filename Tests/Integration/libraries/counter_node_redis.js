// The counter program (see __init__.py) for node-redis.
const { setTimeout: sleep } = require("timers/promises");
const redis = require("redis");

const [mode, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const clients = {
  plain: () => redis.createClient({ socket: nodes[0] }),
  sentinel: () => redis.createSentinel({ sentinelRootNodes: nodes, name: "mymaster" }),
  cluster: () => redis.createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }),
};

async function count() {
  const client = clients[mode]().on("error", (error) => console.log(`event ${error.message}`));
  await client.connect();
  for (;;) {
    try {
      console.log(`${await client.incr("counter")}`);
    } catch (error) {
      console.log(`error ${error.message}`);
      await sleep(50);
    }
  }
}

if (mode === "version") console.log(require("redis/package.json").version);
else count();
