import type { ChannelInterface, Deadline } from "@grpc/grpc-js";

/** One call on a channel. */
export type Call = ReturnType<ChannelInterface["createCall"]>;

/** Returns a call that collects its operations until `ready` resolves, its deadline passes or it is cancelled. */
export function deferCall(ready: Promise<void>, deadline: Deadline, create: () => Call): Call {
  let call: Call | undefined;
  const operations: ((call: Call) => void)[] = [];
  const begin = (): Call => {
    clearTimeout(timer);
    call ??= create();
    for (const operation of operations.splice(0)) operation(call);
    return call;
  };
  const timer = setTimeout(begin, Math.min(Math.max(Number(deadline) - Date.now(), 0), 2 ** 31 - 1));
  void ready.then(begin);
  const later = (operation: (call: Call) => void): void => {
    if (call) operation(call);
    else operations.push(operation);
  };
  return {
    start: (...args) => later((real) => real.start(...args)),
    sendMessageWithContext: (...args) => later((real) => real.sendMessageWithContext(...args)),
    startRead: () => later((real) => real.startRead()),
    halfClose: () => later((real) => real.halfClose()),
    setCredentials: (...args) => later((real) => real.setCredentials(...args)),
    cancelWithStatus: (...args) => begin().cancelWithStatus(...args),
    getPeer: () => call?.getPeer() ?? "unknown",
    getCallNumber: () => call?.getCallNumber() ?? -1,
    getAuthContext: () => call?.getAuthContext() ?? null,
  };
}
