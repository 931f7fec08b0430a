// An HTTP service that publishes the body of each request, consumes the topic, and stops in order at SIGTERM.
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "tidemill";

const client = connect({ closeTimeoutMs: 15_000 });

async function publish(request: IncomingMessage): Promise<number> {
  if (!(Number(request.headers["content-length"]) <= 65_536)) return 413;
  await client.waitForRoom({ topic: "orders" });
  await client.publish("orders", await buffer(request));
  return 200;
}

const server = createServer((request, response) => {
  // An open connection would keep a stopping server waiting.
  const respond = (status: number) => response.writeHead(status, server.listening ? {} : { connection: "close" }).end();
  publish(request).then(respond, (error: unknown) => {
    console.error(error);
    respond(503);
  });
});

async function main(): Promise<void> {
  const signals = [once(process, "SIGTERM"), once(process, "SIGINT")];
  await once(server.listen(Number(process.env.PORT ?? 8080), process.env.HOST ?? "127.0.0.1"), "listening");
  console.log(`listening on ${JSON.stringify(server.address())}`);
  const billing = client.consume("orders", { group: "billing", waitForCreation: true }, (order) => {
    console.log(`billing ${JSON.stringify(String(order.value))}`);
  });
  try {
    await Promise.race([...signals, billing]);
  } finally {
    // The server stops first, because its requests still publish. Both limits together fit into a pod's 30 seconds.
    await Promise.race([once(server.close(), "close"), sleep(10_000, undefined, { ref: false })]);
    await client.close().finally(() => server.closeAllConnections());
  }
  await billing;
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
