// Prints the values of a topic: node print.mjs URL. TIDEMILL_TOKEN has the token of a secure cluster.
import { tail } from "./tail.mjs";

for await (const record of tail(process.argv[2], () => process.env.TIDEMILL_TOKEN)) {
  console.log(record.value);
}
