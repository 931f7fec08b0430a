// Reads a topic as server-sent events with fetch, which can send a token. It runs in browsers and in Node.js.

export async function* tail(url, getToken) {
  let lastId = "";
  for (;;) {
    const headers = { Accept: "text/event-stream" };
    const token = await getToken();
    if (token) headers.Authorization = `Bearer ${token}`;
    if (lastId) headers["Last-Event-ID"] = lastId;
    for await (const { event, id, data } of events(url, headers)) {
      if (event === "failure" && !data.retryable) throw new Error(data.message);
      if (event) console.warn(event, data);
      else yield data;
      lastId = id ?? lastId;
    }
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

// The events of one connection. A network error or a proxy's error becomes a failure that can be retried.
async function* events(url, headers) {
  const abort = new AbortController();
  try {
    const response = await fetch(url, { headers, signal: abort.signal });
    if (!response.ok) {
      const message = `${response.status} ${await response.text()}`;
      yield { event: "failure", data: { message, retryable: response.status >= 500 } };
      return;
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const blocks = (rest + chunk.value).split("\n\n");
      rest = blocks.pop();
      for (const block of blocks) {
        const lines = block.split("\n");
        const field = (name) => lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2);
        if (field("data")) yield { event: field("event"), id: field("id"), data: JSON.parse(field("data")) };
      }
    }
  } catch (error) {
    yield { event: "failure", data: { message: String(error), retryable: true } };
  } finally {
    abort.abort();
  }
}
