import { credentials, type ChannelCredentials, type ClientOptions, type MethodDefinition } from "@grpc/grpc-js";
import { FailoverChannel } from "./channel.js";
import { newCounters } from "./counters.js";
import { closeLimit, describe, TidemillError, withFields } from "./errors.js";
import { MessagesClient } from "./gen/tidemill/v1/messages.js";
import { QueuesClient } from "./gen/tidemill/v1/queues.js";
import { Rotation } from "./rotation.js";
import type { Settings, WriteSpan } from "./settings.js";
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

/** The channel, the stubs and the counters that the parts of a client share. */
export class Connection {
  readonly channel: FailoverChannel;
  readonly messages: MessagesClient;
  readonly queues: QueuesClient;
  readonly counters = newCounters();
  private readonly abandonment = new AbortController();
  private readonly rotation: Rotation | undefined;

  constructor(readonly settings: Settings) {
    this.channel = new FailoverChannel(settings);
    const { token, tokenFile, certFile } = settings;
    // A connection keeps the certificate that it began with.
    const onRefusal = (): void => (certFile ? this.channel.reloadFiles() : undefined);
    // Waiting cannot cure a token that is given as a value.
    if (!token && (tokenFile || certFile)) this.rotation = new Rotation(onRefusal);
    this.messages = this.stub(MessagesClient);
    this.queues = this.stub(QueuesClient);
  }

  stub<Stub>(type: StubClass<Stub>): Stub {
    const options = { channelOverride: this.channel, interceptors: this.rotation ? [this.rotation.interceptor] : [] };
    // A stub that is given a channel ignores the address and the credentials.
    return new type(this.channel.getTarget(), credentials.createInsecure(), options);
  }

  /** Aborted only if `close` reaches its time limit. */
  get abandoned(): AbortSignal {
    return this.abandonment.signal;
  }

  /** Cancels all calls, streams and leases, and refuses further calls. */
  abandon(): void {
    this.abandonment.abort(closeLimit("the operation was cancelled"));
  }

  /** Converts the failure of one of the client's own calls, for which a retry can cure a refused credential. */
  convert(thrown: unknown): TidemillError {
    const error = TidemillError.from(thrown);
    const curable = error.code === "UNAUTHENTICATED" && this.rotation?.mayBeUnderWay();
    return curable ? withFields(error, { retryable: true }) : error;
  }

  warn(message: string): void {
    try {
      this.settings.logger.warn(`tidemill: ${message}`);
    } catch (error) {
      // Many callers are event listeners or background tasks, whose errors would reach nobody.
      process.emitWarning(`tidemill: ${message} (the logger failed: ${describe(error)})`);
    }
  }

  /** A tracer that throws must not change the result of a write. */
  endSpan(span: WriteSpan, error: TidemillError | undefined): void {
    try {
      span.end(error);
    } catch (thrown) {
      this.warn(`cannot end a span: ${describe(thrown)}`);
    }
  }

  /** Calls a unary method once. */
  call<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: NoInfer<Request>,
    { deadline = Infinity, signal }: Limits = {},
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.abandoned.throwIfAborted();
      if (signal?.aborted) throw cancelled(signal);
      const timeoutMs = Math.min(Math.max(deadline - performance.now(), MIN_ATTEMPT_MS), MAX_ATTEMPT_MS);
      const options = { deadline: Date.now() + Math.ceil(timeoutMs) };
      const { path, requestSerialize: encode, responseDeserialize: decode } = method;
      const call = this.messages.makeUnaryRequest(path, encode, decode, request, options, (error, response) => {
        for (const forget of subscriptions) forget();
        if (error) reject(signal?.aborted ? cancelled(signal) : this.convert(error));
        else resolve(response as Response);
      });
      const subscriptions = [signal, this.abandoned].map((each) => onAbort(each, () => call.cancel()));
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
        this.abandoned.throwIfAborted();
        const error = TidemillError.from(thrown);
        if (!error.retryable || performance.now() + error.retryAfterMs >= deadline) throw error;
        this.warn(`retrying: ${error.message}`);
        await backoff.wait(error.retryAfterMs, signal, this.abandoned);
        if (signal?.aborted) throw cancelled(signal);
      }
    }
  }
}

/** Returns the error for an operation whose signal was aborted. */
export function cancelled(signal: AbortSignal): TidemillError {
  return new TidemillError("CANCELLED", "the operation was aborted", { cause: signal.reason });
}
