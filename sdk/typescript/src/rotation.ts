import { InterceptingCall, status, type Interceptor, type StatusObject } from "@grpc/grpc-js";
import { TidemillError } from "./errors.js";

/** The kubelet needs a minute or two to replace the file of a rotated credential. */
const GRACE_MS = 300_000;

/** Decides whether a refused credential may soon be replaced. It sees the calls only if the credential is in a file. */
export class Rotation {
  private worked = false;
  /** The time of the first refusal since the credential last worked. */
  private firstRefusal: number | undefined;

  constructor(private readonly onRefusal: () => void) {}

  readonly interceptor: Interceptor = (options, nextCall) =>
    new InterceptingCall(nextCall(options), {
      start: (metadata, _, start) =>
        start(metadata, {
          onReceiveMessage: (message: unknown, next) => {
            // grpc-js reports the missing response of a failed unary call as null.
            if (message !== null) this.noteSuccess();
            next(message);
          },
          onReceiveStatus: (result, next) => {
            this.noteStatus(result);
            next(result);
          },
        }),
    });

  mayBeUnderWay(now = performance.now()): boolean {
    return this.worked && now - (this.firstRefusal ?? now) < GRACE_MS;
  }

  private noteSuccess(): void {
    this.worked = true;
    this.firstRefusal = undefined;
  }

  private noteStatus(result: StatusObject): void {
    if (result.code !== status.UNAUTHENTICATED) return;
    if (TidemillError.from(result).code === "AUTHENTICATION_EXPIRED") this.noteSuccess();
    else this.firstRefusal ??= performance.now();
    this.onRefusal();
  }
}
