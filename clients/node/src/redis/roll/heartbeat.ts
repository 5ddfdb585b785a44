// Keeps a client on its rolls, and takes it off again. See redis/internal/roll/heartbeat.go.
import { Cancellation } from "../../runtime/cancellation.js";
import { newName } from "../../runtime/claim-id.js";
import { clearInterval, clearTimeout, now, setInterval, setTimeout, testFakesTimers } from "../../runtime/timers.js";
import { Contact } from "../../store/contact.js";
import { ignore } from "../library.js";
import type { Request } from "../request.js";
import { HEARTBEAT_EVERY, REGISTER_EVERY } from "./member.js";
import { register } from "./register.js";
import type { Session, Sessions } from "./sessions.js";

const HEARTBEAT_RETRY = 250; // A restarted server must hear of a loss within its grace.
const HEARTBEAT_TIMEOUT = 10_000; // It is long, because a timeout replaces the connection, and new TLS handshakes prolong a stall.
const GIVE_UP_AFTER = 60_000; // how long an idle client tries to sign off, or for its longest lease, whose work may still be stopping
const SIGN_OFF_TIMEOUT = 1000;

/** The clients that are on a roll. A program need not close them, so they sign off when it has nothing left to do. */
const registered = new Set<Heartbeats>();

function signOffIdleClients(): void {
  for (const heartbeats of registered) heartbeats.signOffIfIdle();
  registered.clear();
}

export class Heartbeats {
  readonly #sessions: Sessions;
  #trackedAt = now();
  #reloading = false;

  constructor(sessions: Sessions) {
    this.#sessions = sessions;
  }

  /** Makes the client want a place on the roll of session, and plans a heartbeat. */
  join(session: Session, firstHeartbeat = HEARTBEAT_EVERY): void {
    session.next ||= newName();
    this.#plan(session, firstHeartbeat);
    if (registered.size === 0) process.once("beforeExit", signOffIdleClients);
    registered.add(this);
  }

  signOffIfIdle(): void {
    const isIdle = (): boolean => !this.#sessions.ledger.inUse(now());
    if (isIdle()) void this.signOff(isIdle);
  }

  /** Takes the client off its rolls, if it may leave. It returns undefined if the client is on none. */
  signOff(mayLeave: () => boolean): Promise<unknown> | undefined {
    const active = [...this.#sessions.all.values()].filter((session) => session.active);
    if (active.length === 0) return undefined;

    return Promise.all(active.map(async (session) => {
      const request = requestFor(session, SIGN_OFF_TIMEOUT, false);
      await session.inTurn(request, async () => {
        if (!mayLeave()) return;
        session.leave();
        if (session.entry) await register(this.#sessions, session, request).catch(ignore);
      }).catch(ignore);
      if (mayLeave()) this.#forget(session);
    }));
  }

  #forget(session: Session): void {
    session.reset();
    clearTimeout(session.timer);
    session.timer = undefined;
    if ([...this.#sessions.all.values()].some(({ active }) => active)) return;
    if (registered.delete(this) && registered.size === 0) process.off("beforeExit", signOffIdleClients);
  }

  #plan(session: Session, ms: number): void {
    session.timer ??= setTimeout(() => void this.#heartbeat(session), ms).unref();
  }

  /** Sends what is due on session, and repeats itself while the client is on that roll. */
  async #heartbeat(session: Session): Promise<void> {
    // A Redis client needs the real nextTick and setImmediate. Under fake ones, its connection would hang for later tests.
    const skips = testFakesTimers() && this.#isIdle(session);
    const failed = !skips && !(await this.#exchangeInTurn(session));

    clearTimeout(session.timer);
    session.timer = undefined;
    const giveUpAfter = session.entry ? Math.max(GIVE_UP_AFTER, this.#sessions.longest) : 0;
    const hopeless = failed && !session.busy && this.#unneededFor(session) > giveUpAfter;
    if (hopeless || !session.active) this.#forget(session);
    else this.#plan(session, failed && session.entry ? HEARTBEAT_RETRY : HEARTBEAT_EVERY);
  }

  /** Reports whether the exchange has succeeded. It waits for a stalled server, but not for a dead connection. */
  async #exchangeInTurn(session: Session): Promise<boolean> {
    this.#trackSlots();
    const signal = new Cancellation();
    const request = requestFor(session, HEARTBEAT_TIMEOUT, true, signal);
    const began = now();
    const probes = setInterval(() => void this.#probe(session, signal), HEARTBEAT_EVERY).unref();
    try {
      await session.inTurn(request, async () => {
        session.heartbeat = signal;
        await this.#exchange(session, request).finally(() => (session.heartbeat = undefined));
      });
      if (now() - began < HEARTBEAT_EVERY) session.prober.reset(); // Otherwise each slow heartbeat would cost a connection.
      return true;
    } catch {
      return false;
    } finally {
      clearInterval(probes);
    }
  }

  /** Abandons the heartbeat that has signal if a new connection gets a response first. */
  async #probe(session: Session, signal: Cancellation): Promise<void> {
    const isPending = (): boolean => session.heartbeat === signal && !signal.aborted;
    if (!isPending()) return;
    if (this.#isIdle(session)) return; // A dial would keep the process alive.

    const { store } = this.#sessions;
    store.reloadSlots(); // A replica may have taken over.
    if (await session.prober.probe(store, session.slot, store.home(session.slot) || session.home, isPending)) signal.abort();
  }

  /** Sends a heartbeat, a greeting or the sign-off. */
  async #exchange(session: Session, request: Request): Promise<void> {
    const sent = now();
    const idle = this.#unneededFor(session);
    if (!session.entry && idle > 0) session.reset(); // Its greeting has failed, and no caller is left.
    if (!session.active) return;
    if (this.#mustReport(session) || session.stays(idle, sent)) this.join(session);
    else session.leave();

    const { last } = session;
    if (last && session.heartbeatSuffices(this.#sessions.longest, sent)) {
      const seen = await this.#sessions.store.heartbeat(request, last.ticket, session.entry, last.seen).catch((error: unknown) => {
        session.recordHeartbeat(-1, sent);
        throw error;
      });
      session.recordHeartbeat(seen, sent);
      if (seen > 0) return;
    }
    await register(this.#sessions, session, request);
  }

  /** A report of a loss may start a pause, which the client must stay for. */
  #mustReport(session: Session): boolean {
    return this.#sessions.ledger.lostSince(session.vouched) !== undefined;
  }

  /** Reports whether the client only lingers. One that stays for a pause is not idle, because its work may still be stopping. */
  #isIdle(session: Session): boolean {
    const time = now();
    return !this.#sessions.ledger.inUse(time) && !this.#mustReport(session) && !session.stays(Infinity, time);
  }

  #unneededFor(session: Session): number {
    const time = now();
    const idle = this.#sessions.ledger.idle(time);
    return this.#sessions.options.sharded ? Math.max(idle, time - session.needed - 2 * REGISTER_EVERY) : idle;
  }

  /** Joins the current roll of each master in use, because a roll does not follow the slots. It also prunes the ledger. */
  #trackSlots(): void {
    const sessions = this.#sessions;
    const { store, ledger } = sessions;
    const time = now();
    if (time - this.#trackedAt < REGISTER_EVERY) return;
    this.#reloading = !this.#reloading;
    if (this.#reloading) { // No request is redirected when a lower slot arrives, so ask, and go on at the next heartbeat.
      store.reloadSlots();
      return;
    }

    this.#trackedAt = time;
    const slotOn = new Map(ledger.current(time).map(({ slot }) => [store.home(slot), slot]));
    for (const [name, home] of sessions.homes) {
      if (time - home.used < REGISTER_EVERY && store.home(home.lastSlot) === name) slotOn.set(name, home.lastSlot);
    }
    if (!sessions.options.sharded) return;
    if (!store.isConnected()) { // Without a slot map, every roll may be needed.
      for (const session of sessions.all.values()) session.needed = time;
      return;
    }
    for (const [name, slot] of slotOn) {
      const first = sessions.first(slot, time);
      if (sessions.hidesSlots(name)) for (const session of sessions.home(name).sessions) session.needed = time;
      if (ledger.inUse(time) && time >= sessions.home(name).nameless) this.join(first, 0);
    }
  }
}

function requestFor({ slot }: Session, timeoutMs: number, background: boolean, signal?: Cancellation): Request {
  const call = { key: "", timeoutMs, signal, contact: new Contact() };
  return { op: "heartbeat", call, slot, end: now() + timeoutMs, background };
}
