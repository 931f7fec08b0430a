import type { ChannelCredentials, ClientOptions, MethodDefinition } from "@grpc/grpc-js";
import { FailoverChannel } from "./channel.js";
import { TidemillError } from "./errors.js";
import { MessagesClient } from "./gen/tidemill/v1/messages.js";
import { QueuesClient } from "./gen/tidemill/v1/queues.js";
import type { Settings } from "./settings.js";
import { Backoff, onAbort } from "./waiting.js";

/** The broker responds within 30 seconds, also during a failover. */
const MAX_ATTEMPT_MS = 35_000;
/** A shorter last attempt would often time out, which hides the reason and leaves a write in doubt. */
const MIN_ATTEMPT_MS = 5000;

/** The class of a generated stub, such as `MessagesClient`. */
export type StubClass<Stub> = new (address: string, credentials: ChannelCredentials, options: ClientOptions) => Stub;

/** When to give up: at a time of `performance.now()`, or on a signal. */
export interface Limits {
  deadline?: number;
  signal?: AbortSignal;
}

/** The channel and the stubs that the parts of a client share. */
export class Connection {
  readonly channel: FailoverChannel;
  readonly messages: MessagesClient;
  readonly queues: QueuesClient;

  constructor(readonly settings: Settings) {
    this.channel = new FailoverChannel(settings);
    this.messages = this.stub(MessagesClient);
    this.queues = this.stub(QueuesClient);
  }

  stub<Stub>(type: StubClass<Stub>): Stub {
    return new type(this.channel.getTarget(), this.channel.credentials, { channelOverride: this.channel });
  }

  warn(message: string): void {
    this.settings.logger.warn(`tidemill: ${message}`);
  }

  /** Calls a unary method once. */
  call<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: NoInfer<Request>,
    { deadline = Infinity, signal }: Limits = {},
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw cancelled(signal);
      const timeoutMs = Math.min(Math.max(deadline - performance.now(), MIN_ATTEMPT_MS), MAX_ATTEMPT_MS);
      const options = { deadline: Date.now() + Math.ceil(timeoutMs) };
      const { path, requestSerialize: encode, responseDeserialize: decode } = method;
      const call = this.messages.makeUnaryRequest(path, encode, decode, request, options, (error, response) => {
        forget();
        if (error) reject(signal?.aborted ? cancelled(signal) : TidemillError.from(error));
        else resolve(response as Response);
      });
      const forget = onAbort(signal, () => call.cancel());
    });
  }

  /** Calls a unary method until it succeeds or a retry cannot help. */
  retry<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: NoInfer<Request>,
    limits: Limits,
  ): Promise<Response> {
    return this.repeat(() => this.call(method, request, limits), limits);
  }

  /** Runs `attempt` until it succeeds or a retry cannot help. */
  async repeat<T>(attempt: () => Promise<T>, { deadline = Infinity, signal }: Limits): Promise<T> {
    for (const backoff = new Backoff(); ;) {
      try {
        return await attempt();
      } catch (thrown) {
        const error = TidemillError.from(thrown);
        if (!error.retryable || performance.now() + error.retryAfterMs >= deadline) throw error;
        this.warn(`retrying: ${error.message}`);
        await backoff.wait(error.retryAfterMs, signal);
        if (signal?.aborted) throw cancelled(signal);
      }
    }
  }
}

/** Returns the error for an operation whose signal was aborted. */
export function cancelled(signal: AbortSignal): TidemillError {
  return new TidemillError("CANCELLED", "the operation was aborted", { cause: signal.reason });
}
