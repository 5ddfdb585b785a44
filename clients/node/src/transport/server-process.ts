import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { isMainThread } from "node:worker_threads";

import { inBackground } from "../runtime/background.js";
import { clearTimeout, nextTurn, setTimeout } from "../runtime/timers.js";
import type { Endpoint, Launch } from "./endpoint.js";
import { Multiplexer, PROTOCOL } from "./multiplex.js";
import { adviceIn, ARGUMENTS, parseStartLine, START_TIMEOUT, type StartLine } from "./startup.js";
import { system } from "./system.js";

// The servers that this worker thread has to reap before it exits.
const children = new Set<ServerProcess>();
if (!isMainThread) process.on("beforeExit", () => children.forEach((server) => server.end()));

/** One server process. It exits when its standard input is closed, which the kernel does however this process dies. */
export class ServerProcess {
  readonly started: Promise<Endpoint>;
  readonly reaped: Promise<unknown>;
  /** What the server wrote to standard error while it started. */
  warning = "";
  readonly #child: ChildProcessWithoutNullStreams;
  /** A shell starts the server and exits, so that init reaps the server. #child is then the shell. */
  readonly #isOrphan = system.leavesServerToInit();
  readonly #input?: Socket;
  #stderr = "";
  #endpoint?: Endpoint;
  #ended = false;
  #multiplexes = false;
  #multiplexer?: Multiplexer;

  constructor(program: string, env: NodeJS.ProcessEnv, directory?: string) {
    const launch = system.prepareLaunch(env);
    const cwd = directory !== undefined && existsSync(directory) ? directory : undefined; // A deployment may have removed it.
    const options = { ...launch.options, cwd, detached: true }; // detached: out of reach of Ctrl-C

    if (this.#isOrphan) {
      // Node closes the shell's standard input when the shell exits, so the server gets a separate pipe.
      const shellArguments = ["-c", '"$0" "$@" <&3 3<&- &', program, ...ARGUMENTS];
      this.#child = spawn("/bin/sh", shellArguments, { ...options, stdio: ["pipe", "pipe", "pipe", "pipe"] });
      this.#input = this.#child.stdio?.[3] as Socket | undefined;
      this.#input?.resume().on("close", () => this.#cleanUp());
    } else {
      this.#child = spawn(program, ARGUMENTS, options);
      this.#input = this.#child.stdio?.[0] as Socket | undefined;
      this.#child.on("exit", () => this.#cleanUp());
      if (!isMainThread) children.add(this);
    }
    this.#input?.on("error", () => undefined);

    this.reaped = new Promise((resolve) => this.#child.on("exit", resolve).on("error", resolve));
    this.started = this.#awaitStart(program, launch).catch((error: unknown) => {
      this.end();
      throw error;
    });
  }

  #awaitStart(program: string, launch: Launch): Promise<Endpoint> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`${program} did not start in time`)), START_TIMEOUT).unref();
      this.#child.on("error", reject);
      this.#child.on("close", () => reject(new Error(adviceIn(this.#stderr))));
      this.#child.stderr.setEncoding("utf8").on("data", (part: string) => (this.#stderr += part));

      let stdout = "";
      this.#child.stdout.setEncoding("utf8").on("data", (part: string) => {
        stdout += part;
        const line = parseStartLine(stdout);
        if (!line) return;

        clearTimeout(timer);
        resolve(this.#finishStart(line, launch));
      });
    });
  }

  async #finishStart({ socket, upgrade }: StartLine, launch: Launch): Promise<Endpoint> {
    // From now on, the server must not keep this process alive.
    this.#child.stdout.destroy();
    this.#input?.unref?.(); // Bun's pipe has no unref, and needs none.
    if (!this.#isOrphan && !this.#ended) this.#child.unref();
    this.#endpoint = launch.endpoint(socket, this.#child);

    await nextTurn(); // The server wrote its warning first, but Node may read that pipe later in this turn.
    this.warning = this.#stderr.trim();
    this.#child.stderr.destroy();

    if (this.#isOrphan) await this.reaped; // A worker thread must not exit before it has reaped the shell.
    this.#multiplexes = upgrade === PROTOCOL;
    return this.#endpoint;
  }

  /**
   * Returns the multiplexed connection, if possible. Only a new one needs a check of the socket's owner, because an open
   * one can't be redirected to another server.
   */
  multiplexer(): Multiplexer | undefined {
    if (this.#multiplexer?.usable) return this.#multiplexer;
    if (!this.#multiplexes || this.#endpoint === undefined || !this.usable()) return undefined;
    const endpoint = this.#endpoint;
    return (this.#multiplexer = inBackground(() => new Multiplexer(endpoint)));
  }

  disconnect(): void {
    this.#multiplexer?.close();
  }

  usable(): boolean {
    return !this.#ended && (this.#endpoint?.isOurs() ?? true);
  }

  end(): void {
    this.#ended = true;
    this.#multiplexer?.closeWhenIdle();
    this.#input?.destroy();
    if (children.delete(this)) this.#child.ref();
  }

  /** Removes the files that a killed server has left behind. */
  #cleanUp(): void {
    try {
      if (this.usable()) this.#endpoint?.remove?.();
    } catch {
      // An empty directory does no harm.
    } finally {
      this.end();
    }
  }
}
