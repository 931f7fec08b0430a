// What the programs in this folder share.
import { connect, type Client } from "tidemill";

/** Prints an error and exits. */
export function fail(error: unknown): never {
  console.error(error instanceof Error ? error.message : error);
  process.exit(1);
}

/** Runs a program until it ends, or until Ctrl-C or SIGTERM closes its client. */
export function run(server: string, program: (client: Client) => Promise<void>): void {
  const main = async (): Promise<void> => {
    const client = connect({ server });
    for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.close());
    await program(client);
    await client.close();
  };
  main().catch(fail);
}
