import { hostname } from "node:os";
import { describe, nonEmpty } from "./errors.js";

const encoder = new TextEncoder();

/** Returns the part of a handler's error that brokers keep. */
export function errorText(error: unknown): string {
  return truncate(describe(error), 1024);
}

/** Checks the name of a consumer or worker, and returns the part that brokers keep. */
export function memberName(name: string | undefined): string {
  return truncate(name ? nonEmpty("name", name) : `${hostname()}-${process.pid}`, 128);
}

/** Returns valid UTF-8 that ends at a character boundary. */
function truncate(text: unknown, maxBytes: number): string {
  const bytes = Buffer.allocUnsafe(maxBytes);
  return bytes.toString("utf8", 0, encoder.encodeInto(String(text), bytes).written);
}
