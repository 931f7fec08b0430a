// Turns each order "PAYER PAYEE CENTS" into a debit and a credit, exactly once.
import type { Client, ConsumedRecord, OutputRecord } from "tidemill";
import { fail, run } from "./program.js";

function split(order: ConsumedRecord): OutputRecord[] {
  const [payer, payee, cents] = String(order.value).split(" ");
  if (!cents) throw new Error(`invalid order ${order.value}`);
  return [
    { topic: "debits", key: payer, value: cents },
    { topic: "credits", key: payee, value: cents },
  ];
}

function transfer(client: Client): Promise<void> {
  return client.transform("bank-orders", { group: "transfers" }, split);
}

const args = process.argv.slice(2);
if (args.length !== 1) fail("usage: transfer.js SERVER");
run(args[0], transfer);
