// Requests to the broker.

/** The broker's name, and whether actions are on. Filled in before the first page is shown. */
export const session = { broker: "", actions: false };

/** @param {string} url @param {RequestInit} options */
async function request(url, options) {
  const response = await fetch(url, options).catch(() => {
    throw new Error("The broker does not respond. Check that it is running.");
  });
  const text = await response.text();
  if (response.headers.get("content-type") !== "application/json") throw new Error(text || response.statusText);
  const body = JSON.parse(text);
  if (!response.ok) throw Object.assign(new Error(`${body.message} (${body.code})`), { status: response.status });
  return body;
}

/** @param {string} operation @param {Record<string, string | number>} [parameters] */
export function read(operation, parameters = {}) {
  return request(`/ui/api/${operation}?${new URLSearchParams(parameters)}`, {});
}

/** @param {string} operation @param {Record<string, string | boolean>} parameters */
export function act(operation, parameters) {
  const headers = { "tidemill-console": "1" };
  return request(`/ui/api/${operation}`, { method: "POST", headers, body: new URLSearchParams(parameters) });
}
