// Requests to the broker.

const [TOKEN, USER, REASON] = ["tidemill-token", "tidemill-user", "tidemill-sign-out-reason"];

/** The broker's name, whether actions are on, the user, the person, and whether it may see the cluster and the users. Filled in before the first page is shown. */
export const session = { broker: "", actions: false, user: null, person: null, grants: [], cluster: false, users: false };

/** The path of the console, with a final slash. It is `/ui/` unless a proxy adds a prefix. */
export const root = new URL("..", import.meta.url).pathname;

/** The names that applications have declared, as far as the responses have listed them. */
const declaredNames = new Map();

/** @param {string} kind @param {string} stored @returns {{name: string, virtualHost: string | null} | undefined} */
export const declaredName = (kind, stored) => declaredNames.get(`${kind}/${stored}`);

export const isEncrypted = location.protocol === "https:";
export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;
export const hasChosenUser = () => sessionStorage.getItem(USER) !== null;

/** Acts as one of the users that a token's groups belong to. Without a name, it asks again. @param {string} [name] */
export function chooseUser(name) {
  if (name) sessionStorage.setItem(USER, name);
  else sessionStorage.removeItem(USER);
  location.assign(root);
}

/** Keeps `token` if the broker accepts it. @param {string} token */
export async function signIn(token) {
  if (!/^[!-~]+$/.test(token)) throw new Error("A token has only ASCII letters, digits and punctuation, and no spaces.");
  sessionStorage.removeItem(USER);
  await request(`${root}api/session`, {}, token).catch((error) => {
    // The token is valid, and the next page offers its users.
    if (!error.details?.users) throw error;
  });
  sessionStorage.setItem(TOKEN, token);
  location.reload();
}

/** The reload discards everything that the page has loaded. @param {string} [reason] */
export function signOut(reason = "") {
  sessionStorage.removeItem(TOKEN);
  sessionStorage.removeItem(USER);
  sessionStorage.setItem(REASON, reason);
  location.reload();
}

/** Why the last token was dropped. It is returned once. */
export function signOutReason() {
  const reason = sessionStorage.getItem(REASON);
  sessionStorage.removeItem(REASON);
  return reason || null;
}

/** @param {string} url @param {RequestInit} options @param {string | null} [token] */
async function request(url, options, token = sessionStorage.getItem(TOKEN)) {
  const user = sessionStorage.getItem(USER);
  const headers = { ...options.headers, ...(token && isEncrypted && { authorization: `Bearer ${token}` }), ...(user && { "tidemill-user": user }) };
  const response = await fetch(url, { ...options, headers }).catch(() => {
    throw new Error("The broker does not respond. Check that it is running.");
  });
  if (response.ok && response.headers.get("content-type") === "application/octet-stream") return response.arrayBuffer();
  // A proxy's session has ended. It sends the browser to its login when the page is loaded again.
  if (response.status === 401 && !response.headers.has("www-authenticate") && session.user) location.reload();
  const text = await response.text();
  if (response.headers.get("content-type") !== "application/json") throw new Error(text || response.statusText);
  const body = JSON.parse(text);
  // After AUTHENTICATION_EXPIRED the token may still be valid. The next request shows that.
  if (body.code === "UNAUTHENTICATED" && session.user) signOut(`You were signed out: ${body.message}.`);
  if (!response.ok) throw Object.assign(new Error(`${body.message} (${body.code})`), { status: response.status, details: body.details, hasToken: body.hasToken });
  for (const entry of body.declared ?? []) declaredNames.set(`${entry.kind}/${entry.stored}`, entry);
  return body;
}

/** @param {string} operation @param {Record<string, string | number>} [parameters] */
export function read(operation, parameters = {}) {
  return request(`${root}api/${operation}?${new URLSearchParams(parameters)}`, {});
}

/** For operations that respond with bytes instead of JSON. @type {(operation: string, parameters: object) => Promise<ArrayBuffer>} */
export const readBytes = read;

/** @param {string} operation @param {Record<string, string | boolean>} parameters */
export function act(operation, parameters) {
  const headers = { "tidemill-console": "1" };
  return request(`${root}api/${operation}`, { method: "POST", headers, body: new URLSearchParams(parameters) });
}
