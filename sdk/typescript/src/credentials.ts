import { readFileSync } from "node:fs";
import { checkServerIdentity } from "node:tls";
import { credentials, Metadata, type ChannelCredentials } from "@grpc/grpc-js";
import { describe, invalid } from "./errors.js";
import type { Settings } from "./settings.js";

/**
 * Loads the certificates and the token, and throws at once if one of them is unusable.
 * `serverName` returns the name or IP address that the server's certificate must have.
 */
export function loadCredentials(settings: Settings, serverName: () => string): ChannelCredentials {
  if (!settings.tls) return credentials.createInsecure();
  const { token, tokenFile, logger } = settings;
  const [ca, key, cert] = (["caFile", "keyFile", "certFile"] as const).map((name) =>
    settings[name] ? read(name, settings[name]) : null,
  );
  let tls: ChannelCredentials;
  try {
    tls = credentials.createSsl(ca, key, cert, {
      checkServerIdentity: (_, peer) => checkServerIdentity(serverName(), peer),
    });
  } catch (error) {
    throw invalid(`invalid caFile, certFile or keyFile: ${describe(error)}`);
  }
  if (!token && !tokenFile) return tls;

  const load = (): string => {
    const text = (tokenFile ? read("tokenFile", tokenFile).toString() : (token ?? "")).trim();
    if (/^[!-~]+$/.test(text)) return text;
    throw invalid(`invalid token${tokenFile ? ` in ${tokenFile}` : ""}: use printable ASCII characters without spaces`);
  };
  let current = load();
  const perCall = credentials.createFromMetadataGenerator((_, done) => {
    try {
      current = load();
    } catch (error) {
      // The file can be missing or empty for a moment while it is replaced.
      logger.warn(`tidemill: using the previous token: ${describe(error)}`);
    }
    const metadata = new Metadata();
    metadata.set("authorization", `Bearer ${current}`);
    done(null, metadata);
  });
  return credentials.combineChannelCredentials(tls, perCall);
}

function read(name: string, path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw invalid(`cannot read ${name}: ${describe(error)}`);
  }
}
