// A heartbeat without a response has two possible causes, which need opposite cures:
//   - The server has stalled. New connections would prolong that, so the heartbeat must stay pending.
//   - The server's host is gone. If it returns empty, the client must find it within the grace. TCP retransmits too rarely
//     for that, so the client must dial afresh twice a second.
//
// The client therefore probes: it opens another connection. It starts the next probe only if the last one is stuck before
// its TCP handshake, and a stalled server's kernel completes that. See redis/internal/roll/probe.go.
import { now, sleep } from "../../runtime/timers.js";
import type { Probe, RollStore } from "./store.js";

const STALLED_REST = 10_000; // between two probes at a server that accepts connections, but is slow or does not respond
const PROBE_LEAD = 100; // how much sooner than the pending request a probe must have its response

/** Finds out whether a new connection to a roll's server would get a response. */
export class Prober {
  /** The last probe, unless it has failed, or has replaced a dead connection. */
  #last?: { probe: Probe; home: string; restUntil: number };

  /** Allows the next probe at once. */
  reset(): void {
    this.#last = undefined;
  }

  /** Resolves to true if a new connection works while isPending is still true. Later requests then leave the old one. */
  async probe(store: RollStore, slot: number, home: string, isPending: () => boolean): Promise<boolean> {
    const probe = this.#rests(home) ? undefined : store.probe(slot, home);
    if (!probe) return false;
    this.#last = { probe, home, restUntil: now() + STALLED_REST };

    const outcome = await probe.outcome;
    if (outcome === "responded") await sleep(PROBE_LEAD, { ref: false }); // A server that has recovered from a stall responds to both.
    const replaces = outcome === "responded" && isPending();
    if (replaces) probe.adopt();
    else probe.close();

    const serverIsSlow = !replaces && outcome !== "failed";
    if (!serverIsSlow && this.#last?.probe === probe) this.reset();
    return replaces;
  }

  #rests(home: string): boolean {
    const last = this.#last;
    return last?.home === home && now() < last.restUntil && !last.probe.isDialing();
  }
}
