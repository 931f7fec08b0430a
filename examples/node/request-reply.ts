// Converts text to upper case through two queues.
import { randomUUID } from "node:crypto";
import { Reject, type Client, type QueueMessage } from "tidemill";
import { fail, run } from "./program.js";

const TIMEOUT_MS = 60_000;

function header(message: QueueMessage, name: string): string | undefined {
  return message.headers.find(({ key }) => key === name)?.value?.toString();
}

async function ask(client: Client, queue: string, replyQueue: string, body: string): Promise<string> {
  const correlation = randomUUID();
  const headers = { "correlation-id": correlation, "reply-to": replyQueue };
  await client.send(queue, body, { headers, ttlMs: TIMEOUT_MS });
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), TIMEOUT_MS);
  let answer: string | undefined;
  try {
    await client.work(replyQueue, { signal: stop.signal }, (reply) => {
      // A reply with another id is late or repeated, so it is dropped.
      if (header(reply, "correlation-id") !== correlation) return;
      answer = reply.body.toString();
      stop.abort();
    });
  } finally {
    clearTimeout(timer);
  }
  if (answer === undefined) throw new Error(`no reply in ${TIMEOUT_MS} ms`);
  return answer;
}

function serve(client: Client, queue: string): Promise<void> {
  return client.work(queue, { concurrency: 8 }, async (request) => {
    const replyQueue = header(request, "reply-to");
    if (!replyQueue) throw new Reject("the request has no reply-to header");
    const headers = { "correlation-id": header(request, "correlation-id") ?? "" };
    await client.send(replyQueue, request.body.toString().toUpperCase(), { headers, ttlMs: TIMEOUT_MS });
  });
}

const [role, server, queue, ...rest] = process.argv.slice(2);
if (role === "serve" && queue && rest.length === 0) {
  run(server, (client) => serve(client, queue));
} else if (role === "ask" && rest.length === 2) {
  run(server, async (client) => console.log(await ask(client, queue, rest[0], rest[1])));
} else {
  fail("usage: request-reply.js serve SERVER QUEUE, or request-reply.js ask SERVER QUEUE REPLY_QUEUE TEXT");
}
