// Starts Azurite's blob service on the loopback interface, creates a container, and prints "ready".
// Usage: node start.js PORT ACCOUNT KEY CONTAINER
const { createHmac } = require("node:crypto");
const { setTimeout: pause } = require("node:timers/promises");

const [port, account, key, container] = process.argv.slice(2);

process.env.AZURITE_ACCOUNTS = `${account}:${key}`;
process.argv.splice(2, 4, "--blobHost", "127.0.0.1", "--blobPort", port, "--inMemoryPersistence", "--silent", "--disableTelemetry");
require("azurite/dist/src/blob/main");

function createContainer() {
  const headers = { "x-ms-date": new Date().toUTCString(), "x-ms-version": "2023-11-03" };
  const signed = Object.entries(headers).map(([name, value]) => `${name}:${value}\n`).join("");
  const text = `PUT${"\n".repeat(12)}${signed}/${account}/${account}/${container}\nrestype:container`;
  const signature = createHmac("sha256", Buffer.from(key, "base64")).update(text).digest("base64");
  headers.authorization = `SharedKey ${account}:${signature}`;
  return fetch(`http://127.0.0.1:${port}/${account}/${container}?restype=container`, { method: "PUT", headers });
}

async function main() {
  let response;
  while (!(response = await createContainer().catch(() => undefined))) {
    await pause(50);
  }
  if (!response.ok) {
    throw new Error(`the container was not created: ${await response.text()}`);
  }
  console.log("ready");
}

main();
