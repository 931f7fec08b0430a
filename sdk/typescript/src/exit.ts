/** Holds records that would be lost if the process ended. */
interface Holder {
  unconfirmed(): number;
}

const holders = new Set<Holder>();

/** Reports the holder's records if the process exits. A logger may write too late for that, so this uses standard error. */
export function reportAtExit(holder: Holder): void {
  if (holders.size === 0) process.on("exit", report);
  holders.add(holder);
}

export function forgetAtExit(holder: Holder): void {
  if (holders.delete(holder) && holders.size === 0) process.off("exit", report);
}

function report(): void {
  const count = [...holders].reduce((sum, holder) => sum + holder.unconfirmed(), 0);
  if (count === 0) return;
  const records = count === 1 ? "1 record was" : `${count} records were`;
  process.stderr.write(`tidemill: ${records} not confirmed when the process exited; await client.close() first\n`);
}
