// Numbers and names as text. An unknown value is a dash.

const UNKNOWN = "–";

export const hex = (n, digits = 2) => n.toString(16).padStart(digits, "0");

/** Control characters, and those that reverse the text after them, are shown as escapes. @param {string} text */
export const visible = (text) => text.replace(/[^\P{Cc}\n\r\t]|[\u202a-\u202e\u2066-\u2069]/gu, (c) => `\\u${hex(c.charCodeAt(0), 4)}`);

/** @param {number | null | undefined} n */
export function count(n) {
  return n == null ? UNKNOWN : n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
}

/** @param {number} n @param {string} noun */
export function some(n, noun) {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

/** @param {number | null | undefined} n */
export function bytes(n) {
  if (n == null) return UNKNOWN;
  const power = Math.min(5, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${count(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number | null | undefined} ms */
export function duration(ms) {
  if (ms == null) return UNKNOWN;
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1_000, "s"]];
  const [size, unit] = units.find(([size]) => ms >= size) ?? [1, "ms"];
  return `${count(ms / size)} ${unit}`;
}

/** @param {number | null | undefined} sinceMs */
export function age(sinceMs) {
  return sinceMs == null ? UNKNOWN : duration(Math.max(0, Date.now() - sinceMs));
}

/** @param {number} ms */
export function time(ms) {
  const date = new Date(ms);
  return ms < 0 || Number.isNaN(date.getTime()) ? UNKNOWN : date.toISOString().replace("T", " ");
}

/** The local time of day. @param {number} ms */
export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");

/** The time zone of `clock`. */
export const timeZone = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Indents JSON token by token, because parsing would round large numbers. @param {string} text */
export function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 20))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (["{", "[", ","].includes(token)) return token + line();
    if (["}", "]"].includes(token)) return line() + token;
    return token === ":" ? ": " : token.trim();
  });
}

/** A name as one word of a command that a user may paste into a shell. @param {string} name */
export const shellWord = (name) => (/^[\w./:@+-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`);
