import type { Http2Session } from "node:http2";
import type { Channel, experimental } from "@grpc/grpc-js";

/** The private parts of grpc-js that lead to a connection. A version without them only loses the workaround. */
interface Internals {
  internalChannel?: {
    subchannelPool?: { getOrCreateSubchannel?: (...args: unknown[]) => experimental.SubchannelInterface };
  };
  transport?: { session?: Http2Session } | null;
}

type PingCallback = Parameters<Http2Session["ping"]>[1];

/**
 * Lets calls finish on a connection that takes no new ones, as after the GOAWAY with which a broker renews it.
 *
 * Node refuses to send a PING on such a connection, and grpc-js then drops all its calls as if the server had gone
 * (https://github.com/grpc/grpc-node/issues/3068). A server must acknowledge an empty SETTINGS frame too, so that
 * takes the place of the PING, and a silent server is still noticed.
 *
 * @param channel - It must have a subchannel pool of its own.
 * @param closing - From then on grpc-js may drop the remaining calls, so that they do not keep the process alive.
 */
export function allowDraining(channel: Channel, closing: AbortSignal): void {
  const pool = (channel as unknown as Internals).internalChannel?.subchannelPool;
  const create = pool?.getOrCreateSubchannel?.bind(pool);
  if (!pool || !create) return;
  const onStateChange: experimental.ConnectivityStateListener = (subchannel) => {
    // A subchannel gets its transport just after it has reported that it is ready.
    queueMicrotask(() => {
      const session = (subchannel as Internals).transport?.session;
      if (session && !Object.hasOwn(session, "ping")) replacePing(session, closing);
    });
  };
  pool.getOrCreateSubchannel = (...args) => {
    const subchannel = create(...args);
    subchannel.addConnectivityStateListener(onStateChange);
    return subchannel;
  };
}

function replacePing(session: Http2Session, closing: AbortSignal): void {
  const ping = session.ping.bind(session);
  session.ping = (...args: [PingCallback] | [NodeJS.ArrayBufferView, PingCallback]): boolean => {
    if (args.length === 2) return ping(...args);
    const [done] = args;
    if (!session.closed || closing.aborted) return ping(done);
    session.settings({}, (error, _, duration) => done(error, duration, Buffer.alloc(0)));
    return true;
  };
}
