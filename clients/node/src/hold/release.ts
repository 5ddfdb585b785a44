import { UnavailableError } from "../errors.js";
import type { Server } from "../requests/server.js";
import type { Circumstances } from "../rules/release.js";
import { clamp, jitter, stopwatch, type Stopwatch } from "../runtime/clock.js";
import { sleep } from "../runtime/timers.js";
import { GoneError, mayHaveArrived } from "../store/protocol.js";
import type { Requests } from "../store/store.js";

const RELEASE_FOR = 15_000;
const RETRY_PAUSE = 400;
const SHORTEST_TIMEOUT = 1000;
const LONGEST_TIMEOUT = 5000;
const LOST_RELEASE_TIMEOUT = 1000;
const RESEND_ON_CLOSE_FOR = 500;
const RESEND_ON_CLOSE_PAUSE = 50;

/** How the last request of a release failed. */
export interface FailedRelease extends Circumstances {
  readonly error: unknown;
}

/** Sends the requests that release one lease. */
export class Release {
  readonly #server: Server;
  readonly #key: string;
  readonly #body: Requests["release"];
  readonly #timeoutMs: number;

  constructor(server: Server, key: string, body: Requests["release"], renewalIntervalMs: number) {
    this.#server = server;
    this.#key = key;
    this.#body = body;
    this.#timeoutMs = clamp(renewalIntervalMs, SHORTEST_TIMEOUT, LONGEST_TIMEOUT);
  }

  /** Sends one request. */
  send(timeoutMs = this.#timeoutMs): Promise<unknown> {
    return this.#server.post("release", this.#key, this.#body, timeoutMs);
  }

  /**
   * Follows a request that failed with error. It retries during an outage, while the lease is valid, and returns undefined
   * if a retry succeeds. elapsed is the time since the release began.
   */
  async retry(error: unknown, elapsed: Stopwatch, isValid: () => boolean): Promise<FailedRelease | undefined> {
    let earlierMayHaveArrived = false;
    for (;;) {
      const stillValid = isValid();
      const retryTimeLeft = (this.#server.retryMs ?? RELEASE_FOR) - elapsed();
      const hasTime = stillValid && retryTimeLeft > 0;
      if (!(error instanceof UnavailableError) || !hasTime) return { error, earlierMayHaveArrived, stillValid };

      earlierMayHaveArrived ||= mayHaveArrived(error);
      await sleep(Math.min(jitter(RETRY_PAUSE), retryTimeLeft));

      try {
        await this.send();
        return undefined;
      } catch (nextError) {
        error = nextError;
      }
    }
  }

  /** Tries once to release a lease that is lost, and reports whether the claim is gone. */
  sendAfterLoss(): Promise<boolean> {
    return this.send(LOST_RELEASE_TIMEOUT).then(
      () => true,
      (error) => error instanceof GoneError,
    );
  }

  /** Releases a lock that was still held when its client was closed, or warns that it stays locked, and returns false. */
  async sendOnClose(): Promise<boolean> {
    const resendFor = Math.min(this.#server.retryMs ?? RESEND_ON_CLOSE_FOR, RESEND_ON_CLOSE_FOR);
    for (const elapsed = stopwatch(); ; await sleep(RESEND_ON_CLOSE_PAUSE)) {
      try {
        await this.send(LOST_RELEASE_TIMEOUT);
        return true;
      } catch (error) {
        if (error instanceof GoneError) return true; // The store no longer has the claim, so there is nothing to release.

        // systemd sends SIGTERM to the private server too. Once that has exited, the next request starts another.
        const serverMayBeStopping = this.#server.isChildProcess && error instanceof UnavailableError;
        if (serverMayBeStopping && elapsed() < resendFor) continue;

        this.warnOfFailure(error as Error);
        return false;
      }
    }
  }

  warnOfFailure({ message }: Error): void {
    const key = JSON.stringify(this.#key);
    const what = message.includes(key) ? message : `release ${key}: ${message}`; // A stopping server's error omits the key.
    process.emitWarning(`${what}. The lock will expire after its TTL`, "PawlWarning");
  }
}
