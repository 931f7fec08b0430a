// A scripted server, for what a real broker does rarely or only after minutes.
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { ErrorInfo, RetryInfo } from "#internal/gen/google/rpc/error_details";
import { Status } from "#internal/gen/google/rpc/status";
import { Condition } from "#internal/waiting";
import { connect, type Client, type ConnectOptions } from "tidemill";
import * as messages from "tidemill/v1/messages";
import { QueuesService, type QueuesServer } from "tidemill/v1/queues";

/** The part of a test's context that these helpers need. */
export interface Scope {
  after(cleanup: () => unknown): void;
}

/** The limit only turns a hang into a failure. */
export const LIMITED = { timeout: 300_000 };

/** Returns a status with Tidemill's details. It is retryable if it has a delay. */
export function refusal(code: grpc.status, reason: string, subcode = "", seconds?: bigint): grpc.StatusObject {
  const info = ErrorInfo.encode({ domain: "tidemill", reason, metadata: { subcode } }).finish();
  const retry = RetryInfo.encode({ retryDelay: { seconds: seconds ?? 0n, nanos: 0 } }).finish();
  const details = [{ typeUrl: "type.googleapis.com/google.rpc.ErrorInfo", value: Buffer.from(info) }];
  if (seconds !== undefined)
    details.push({ typeUrl: "type.googleapis.com/google.rpc.RetryInfo", value: Buffer.from(retry) });
  const metadata = new grpc.Metadata();
  metadata.set("grpc-status-details-bin", Buffer.from(Status.encode({ code, message: "", details }).finish()));
  return { code, details: `refused with ${subcode || reason}`, metadata };
}

/** Confirms all records of a request. */
export const confirm: messages.MessagesServer["publishBatch"] = ({ request }, respond) => {
  const count = messages.RecordList.decode(request.records).records.length;
  respond(null, messages.PublishBatchResponse.create({ runs: [{ count }], publisher: {} }));
};

/** Starts a server on loopback, and returns its port. Publishing and committing succeed unless `methods` says otherwise. */
export async function serve(
  t: Scope,
  methods: Partial<messages.MessagesServer> & Partial<QueuesServer> = {},
  { port = 0, credentials = grpc.ServerCredentials.createInsecure() } = {},
): Promise<{ port: number; stop: () => void }> {
  const server = new grpc.Server();
  const defaults: Partial<messages.MessagesServer> = {
    initPublisher: (_, respond) => respond(null, messages.InitPublisherResponse.create({ publisher: {} })),
    commit: (_, respond) => respond(null, messages.CommitResponse.create()),
    publishBatch: confirm,
  };
  const all = { ...defaults, ...methods } as grpc.UntypedServiceImplementation;
  for (const service of [messages.MessagesService, QueuesService]) server.addService(service, all);
  const stop = (): void => server.forceShutdown();
  t.after(stop);
  return { port: await promisify(server.bindAsync.bind(server))(`127.0.0.1:${port}`, credentials), stop };
}

/** Returns a client that is closed after the test, and its warnings. */
export function open(t: Scope, port: number, options: ConnectOptions = {}): { client: Client; warnings: string[] } {
  const warnings: string[] = [];
  const warn = (message: string): void => {
    warnings.push(message);
    options.logger?.warn(message);
  };
  const client = connect({ server: `127.0.0.1:${port}`, ...options, logger: { warn } });
  t.after(() => Promise.allSettled([client.close({ timeoutMs: 0 })]));
  return { client, warnings };
}

/** Starts a server and returns its client. The client is closed first, so that its consumers stop without an error. */
export async function openServer(t: Scope, methods: Parameters<typeof serve>[1]): Promise<ReturnType<typeof open>> {
  const { port, stop } = await serve({ after: () => undefined }, methods);
  const opened = open(t, port);
  t.after(stop);
  return opened;
}

/** Returns a promise, and the function that resolves it. */
export function latch(): [Promise<void>, () => void] {
  const { promise, resolve }: PromiseWithResolvers<void> = Promise.withResolvers();
  return [promise, resolve];
}

/** A list whose items a test can wait for. */
export class Log<Item> {
  readonly items: Item[] = [];
  private readonly changed = new Condition();

  readonly add = (item: Item): void => {
    this.items.push(item);
    this.changed.notify();
  };

  async find(matches: (item: Item, index: number) => boolean): Promise<Item> {
    await this.changed.until(() => this.items.some(matches));
    return this.items.find(matches) as Item;
  }

  at(index: number): Promise<Item> {
    return this.find((_, each) => each === index);
  }
}

export function temporaryFolder(t: Scope): string {
  const folder = mkdtempSync(join(tmpdir(), "tidemill-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Returns a self-signed certificate for 127.0.0.1, which is therefore its own CA. */
export function certificate(t: Scope, name: string): { private_key: Buffer; cert_chain: Buffer } {
  const cwd = temporaryFolder(t);
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=${name}`;
  execFileSync("openssl", [...args.split(" "), "-addext", "subjectAltName=IP:127.0.0.1"], { cwd, stdio: "pipe" });
  return { private_key: readFileSync(join(cwd, "key")), cert_chain: readFileSync(join(cwd, "cert")) };
}
