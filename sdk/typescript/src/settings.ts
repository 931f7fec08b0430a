import { existsSync, statSync } from "node:fs";
import { read } from "./credentials.js";
import { integer, invalid, type TidemillError } from "./errors.js";
import { checkOptions, type OptionNames } from "./options.js";

/** Receives the library's warnings. `console` and the usual logging libraries fit. */
export interface Logger {
  /** Reports a failure that the library continues after. */
  warn(message: string): void;
}

/** The span of one write. */
export interface WriteSpan {
  /** The span's context. A record gets these headers unless it has a `traceparent`. */
  headers: Record<string, string>;
  /** Called once with the write's result. */
  end(error?: TidemillError): void;
}

/** The settings of a client. Each takes precedence over a mounted Secret and its variable. All files may change. */
export interface ConnectOptions {
  /** `host:port`, or several separated by commas. Default: `TIDEMILL_SERVER`, or `127.0.0.1:7450`. */
  server?: string;
  /** The file with the CA certificates of the brokers. Default: `TIDEMILL_CA_FILE`, or the text in `TIDEMILL_CA`. */
  caFile?: string;
  /** A user's token. Default: `TIDEMILL_TOKEN`. */
  token?: string;
  /** A file with the token. Default: `TIDEMILL_TOKEN_FILE`. */
  tokenFile?: string;
  /** The file with the client's certificate. Default: `TIDEMILL_CERT_FILE`. */
  certFile?: string;
  /** The file with that certificate's private key. Default: `TIDEMILL_KEY_FILE`. */
  keyFile?: string;
  /** The name in the brokers' certificates. Default: `TIDEMILL_TLS_SERVER_NAME`, or the server's host. */
  tlsServerName?: string;
  /** How long a record waits for its turn, and how long a request is then retried. Default: 2 minutes. */
  deliveryTimeoutMs?: number;
  /** How long `close` waits for handlers and records. Default: no limit. */
  closeTimeoutMs?: number;
  /** Returns the current W3C trace context. It is called for each record that has no `traceparent`. */
  traceparent?: () => string | undefined;
  /** Starts a span for each write to the named topic or queue. `tidemill/opentelemetry` has such a function. */
  tracer?: (destination: string) => WriteSpan;
  /** Default: `console`. */
  logger?: Logger;
}

const CONNECT_OPTIONS: OptionNames<ConnectOptions> = {
  server: true,
  caFile: true,
  token: true,
  tokenFile: true,
  certFile: true,
  keyFile: true,
  tlsServerName: true,
  deliveryTimeoutMs: true,
  closeTimeoutMs: true,
  traceparent: true,
  tracer: true,
  logger: true,
};

/** The options together with the environment and the defaults. */
export interface Settings extends ConnectOptions {
  servers: string[];
  /** PEM text, which applies only without `caFile`. */
  ca?: string;
  tls: boolean;
  deliveryTimeoutMs: number;
  logger: Logger;
}

/** Fills in and checks the options. A pod has a User's Secret in `secret`, or its CA and token in `mounted`. */
export function resolveSettings(
  options: ConnectOptions,
  env = process.env,
  mounted = "/var/run/tidemill",
  secret = "/var/run/secrets/tidemill",
): Settings {
  checkOptions("connect", options, CONNECT_OPTIONS);
  const variable = (name: string): string | undefined => env[`TIDEMILL_${name}`] || undefined;
  const secretFile = (name: string): string | undefined => {
    const file = ifExists(`${secret}/TIDEMILL_${name}`);
    return file && statSync(file).size > 0 ? file : undefined;
  };
  const serverFile = secretFile("SERVER");
  const server = options.server ?? ((serverFile && read("server", serverFile).toString().trim()) || variable("SERVER"));
  const urls = (server ?? "127.0.0.1:7450").split(",").map((url) => url.trim());
  const servers = urls.map((url) => {
    const [, address, port] = /^(?:https?:\/\/)?((?:[\w.-]+|\[[\da-f:.]+\]):(\d+))\/?$/i.exec(url) ?? [];
    if (address && Number(port) >= 1 && Number(port) <= 65_535) return address;
    throw invalid(`invalid server ${JSON.stringify(url)}: use host:port, with an optional http:// or https://`);
  });
  const https = urls.some((url) => /^https:/i.test(url));

  let { token, tokenFile } = options;
  if (token === undefined) tokenFile ??= secretFile("TOKEN");
  if (token === undefined && tokenFile === undefined) [token, tokenFile] = [variable("TOKEN"), variable("TOKEN_FILE")];
  if (token && tokenFile) throw invalid("set token (TIDEMILL_TOKEN) or tokenFile (TIDEMILL_TOKEN_FILE), not both");
  let caFile = options.caFile ?? secretFile("CA") ?? variable("CA_FILE");
  const ca = caFile === undefined ? variable("CA") : undefined;
  if (https && !caFile && !token && !tokenFile) {
    if (!ca) caFile = ifExists(`${mounted}/ca.crt`);
    tokenFile = ifExists(`${mounted}/token`);
  }
  const certFile = options.certFile ?? variable("CERT_FILE");
  const keyFile = options.keyFile ?? variable("KEY_FILE");
  if (!certFile !== !keyFile) {
    throw invalid("set both certFile (TIDEMILL_CERT_FILE) and keyFile (TIDEMILL_KEY_FILE), or neither");
  }
  const tlsServerName = options.tlsServerName ?? variable("TLS_SERVER_NAME");
  return {
    ...{ servers, ca, caFile, token, tokenFile, certFile, keyFile, tlsServerName },
    tls: https || [ca, caFile, certFile, token, tokenFile, tlsServerName].some(Boolean),
    deliveryTimeoutMs: integer("deliveryTimeoutMs", options.deliveryTimeoutMs ?? 120_000, 1, 2 ** 31 - 1),
    closeTimeoutMs: integer("closeTimeoutMs", options.closeTimeoutMs, 0, 2 ** 31 - 1),
    traceparent: options.traceparent,
    tracer: options.tracer,
    logger: options.logger ?? console,
  };
}

function ifExists(path: string): string | undefined {
  return existsSync(path) ? path : undefined;
}
