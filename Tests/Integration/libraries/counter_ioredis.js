// The counter program (see __init__.py) for ioredis.
const { setTimeout: sleep } = require("timers/promises");
const { Redis, Cluster } = require("ioredis");

const [mode, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const clients = {
  plain: () => new Redis(nodes[0]),
  sentinel: () => new Redis({ sentinels: nodes, name: "mymaster" }),
  cluster: () => new Cluster(nodes),
};

async function count() {
  const client = clients[mode]().on("error", (error) => console.log(`event ${error.message}`));
  for (;;) {
    try {
      console.log(`${await client.incr("counter")}`);
    } catch (error) {
      console.log(`error ${error.message}`);
      await sleep(50);
    }
  }
}

if (mode === "version") console.log(require("ioredis/package.json").version);
else count();
