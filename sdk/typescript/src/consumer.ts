import type { ConsumerContext } from "./consumer-context.js";
import { TidemillError } from "./errors.js";
import { MessagesService } from "./gen/tidemill/v1/messages.js";
import { Member } from "./member.js";
import { Reopener } from "./reopener.js";
import { isAborted, onAbort } from "./waiting.js";

/** Handles and commits records, on one stream after another, until `stop` is aborted. */
export async function consume(context: ConsumerContext, stop: AbortSignal): Promise<void> {
  const member = new Member(context);
  const forget = onAbort(stop, () => context.stop());
  try {
    await checkDeadLetterTopic(context);
    await member.run();
  } catch (error) {
    context.fail(error);
  }
  forget();
  await member.scheduler.idle();
  if (context.failure) throw context.failure.error;
}

/** Fails at the start if the topic is missing or may not be written, instead of at the first bad record. */
async function checkDeadLetterTopic({ connection, settings, options, stopping }: ConsumerContext): Promise<void> {
  const streams = new Reopener(connection, options, stopping);
  const topic = settings.deadLetterTopic;
  while (topic !== undefined && !stopping.aborted) {
    try {
      await connection.retry(MessagesService.initPublisher, { topic, queue: "" }, { signal: stopping });
      return;
    } catch (thrown) {
      const error = TidemillError.from(thrown);
      if (!isAborted(stopping) && !streams.awaits(error))
        throw new TidemillError(error.code, `cannot use the deadLetterTopic ${topic}: ${error.message}`, error);
      await streams.wait(error);
    }
  }
}
