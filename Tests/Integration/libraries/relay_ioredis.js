// The relay program (see __init__.py) for ioredis.
const { createInterface } = require("readline");
const { Redis, Cluster } = require("ioredis");

const [mode, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

async function relay() {
  // A broken connection shows as an error of a command, or as a new client id.
  const client = (mode === "cluster" ? new Cluster(nodes) : new Redis(nodes[0])).on("error", () => {});
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, ...words] = line.split(" ");
    try {
      console.log(`${[await client.call(name.toLowerCase(), ...words)].flat().at(-1)}`);
    } catch (error) {
      console.log(`error ${error.message}`);
    }
  }
  client.disconnect();
}

if (mode === "version") console.log(require("ioredis/package.json").version);
else relay();
