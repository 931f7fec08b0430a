// A producer, a consumer and a worker, which connect through the environment.
import { connect, Reject, type Client } from "tidemill";

async function order(client: Client): Promise<void> {
  for (const [customer, drink] of Object.entries({ alice: "tea", bob: "soup" })) {
    const written = await client.publish("cafe-orders", drink, { key: customer });
    console.log(`stored at offset ${written.offset}`);
  }
}

function dispatch(client: Client): Promise<void> {
  return client.consume("cafe-orders", { group: "cafe-counter" }, async (record) => {
    await client.send("cafe-drinks", record.value ?? "");
  });
}

function brew(client: Client): Promise<void> {
  return client.work("cafe-drinks", { concurrency: 8 }, (message) => {
    const drink = message.body.toString();
    if (drink !== "tea" && drink !== "coffee") throw new Reject("not on the menu");
    console.log(`brewing ${drink}`);
  });
}

async function main(name: string): Promise<void> {
  const role = [order, dispatch, brew].find((each) => each.name === name);
  if (!role) throw new Error("usage: cafe.js order|dispatch|brew");
  const client = connect();
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.close());
  await role(client);
  await client.close();
}

main(process.argv[2]).catch((error: Error) => {
  console.error(error.message);
  process.exit(1);
});
