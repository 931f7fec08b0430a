import type { ConsumerContext } from "./consumer-context.js";
import { isUnimplemented, TidemillError } from "./errors.js";
import { MessagesService } from "./gen/tidemill/v1/messages.js";
import { Member } from "./member.js";
import { TokenMember } from "./token-member.js";
import { isAborted, onAbort } from "./waiting.js";

/** Handles and commits records, on one stream after another, until `stop` is aborted. */
export async function consume(context: ConsumerContext, stop: AbortSignal): Promise<void> {
  const { streams, stopping, scheduler } = context;
  const forget = onAbort(stop, () => context.stop());
  try {
    await checkDeadLetterTopic(context);
    while (!stopping.aborted) {
      let error = await new Member(context).run();
      if (isUnimplemented(error)) {
        await scheduler.idle();
        error = isAborted(stopping) ? undefined : await new TokenMember(context).run();
      }
      if (error && !streams.canRetry(error)) throw error;
      await streams.pause(error);
    }
  } catch (error) {
    context.fail(error);
  }
  forget();
  await scheduler.idle();
  if (context.failure) throw context.failure.error;
}

/** Fails at the start if the topic is missing or may not be written, instead of at the first bad record. */
async function checkDeadLetterTopic({ connection, settings, streams, stopping }: ConsumerContext): Promise<void> {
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
