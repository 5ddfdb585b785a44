// Runs the scripts of the default quarantine for a RollClient. It decides nothing. See redis/rollstore.go.
import { type Namer, rollKeys } from "./names.js";
import { integer, list, unreadable } from "./replies.js";
import type { Request } from "./request.js";
import { RollClient } from "./roll/client.js";
import type { Entry } from "./roll/ledger.js";
import { PACE, type Pause } from "./roll/member.js";
import type { Greeting, Lookup, Probe, Reply, RollStore } from "./roll/store.js";
import type { Runner } from "./runner.js";
import { QUARANTINE_SLACK, type Settings } from "./settings.js";

/** The first value of a reply of greet.lua. */
const CODE = { nameless: 0, checkedIn: 1, look: 2 };
const LEAST_QUARANTINE = 2000;

export function newRollClient(runner: Runner, settings: Settings, namer: Namer): RollClient {
  const leastMs = Math.min(PACE, settings.quarantineMs || PACE);
  return new RollClient(new ScriptRollStore(runner, settings, namer), { leastMs, sharded: runner.sharded, oneSlot: settings.prefix.includes("{") });
}

class ScriptRollStore implements RollStore {
  #hasWarned = false;

  constructor(private readonly runner: Runner, private readonly settings: Settings, private readonly namer: Namer) {}

  async register(request: Request, { known, seen, agoMs, longestMs, entry, next, checked, lost, met }: Greeting): Promise<Reply> {
    const args = [known, seen, Math.floor(agoMs * 1000), longestMs * 1000, entry, next, checked, lost ? "lost" : "", met];
    const [code, time, master, ...rest] = list(request, await this.runner.run(request, "greet", this.#keys(request.slot), args));
    if (code === CODE.nameless) return { kind: "nameless" };
    if (code === CODE.look) return { kind: "look", master: String(master), intact: rest[0] === 1, removed: rest[1] === 1 };
    if (code !== CODE.checkedIn) unreadable(request);

    const [stamp, bornAt, earliest, latest, why] = rest;
    const now = integer(request, time);
    const born = integer(request, bornAt);
    const fromNow = (at: unknown): number => (integer(request, at) - now) / 1000;
    const pause = typeof why === "string" && why ? { earliest: fromNow(earliest), latest: fromNow(latest), why } : undefined;
    const ticket = String(this.runner.sharded ? master : stamp); // A stamp is in no slot.
    return { kind: "checkedIn", master: String(master), ticket, now, born, pause: this.#explicitPause(-fromNow(born), pause) ?? pause };
  }

  async heartbeat(request: Request, ticket: string, entry: string, seen: number): Promise<number> {
    return Number(await this.runner.run(request, "beat", this.#keys(request.slot), [ticket, entry, seen]));
  }

  async lookup(request: Request, about?: Entry | string): Promise<Lookup> {
    let keys = this.#keys(request.slot).slice(0, 1);
    let args: (string | number)[] = [];
    if (typeof about === "string") {
      keys = [this.namer(about).lock];
    } else if (about) {
      const { lock, shares, fence } = this.namer(about.key);
      keys = [lock, shares, fence];
      args = [about.id, about.token, about.ttl];
    }
    const [owner, leftMs] = list(request, await this.runner.run(request, "left", keys, args));
    return { owner: String(owner), leftMs: integer(request, leftMs) };
  }

  probe(slot: number, home: string): Probe | undefined {
    return this.runner.probe(slot, home, this.#keys(slot)[0] ?? "");
  }

  home(slot: number): string {
    return this.runner.openLink?.connection.cluster?.masterOf(slot) ?? "";
  }

  isConnected(): boolean {
    return this.runner.openLink !== undefined;
  }

  connect(request: Request): Promise<unknown> {
    return this.runner.connect(request);
  }

  reloadSlots(): void {
    this.runner.openLink?.connection.cluster?.reload();
  }

  unprotected(why: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    process.emitWarning(`this Redis server has no quarantine, because ${why}, so a restart or a failover can give a lock two holders. ` +
      "Fence your writes, and pass { noQuarantine: true } to end this warning: see docs/stores/redis.md#quarantine", "PawlWarning");
  }

  #keys(slot: number): string[] {
    return rollKeys(this.settings.prefix, slot);
  }

  /** Returns the rest of an explicit quarantine that acquire.lua can't enforce, because its marker is in another slot. */
  #explicitPause(ageMs: number, usual?: Pause): Pause | undefined {
    const { quarantineMs, prefix } = this.settings;
    if (!quarantineMs || !this.runner.sharded || prefix.includes("{")) return undefined;
    const left = Math.max(quarantineMs + QUARANTINE_SLACK, LEAST_QUARANTINE) - Math.max(ageMs, 0);
    return left > 0 ? { earliest: left, latest: Math.max(left, usual?.latest ?? 0), why: "explicit" } : undefined;
  }
}
