import { existsSync } from "node:fs";
import Module from "node:module";
import { resolve } from "node:path";

import { callSites } from "./stack.js";

const PACKAGE = `pawlock-${process.platform}-${process.arch}`;

/** Returns what to start. For "pawl" that is the program of the package for this system, if it is installed. */
export function findProgram(program: string): string {
  if (program !== "pawl") return program.includes("/") ? resolve(program) : program;
  // A bundle has no __filename, or a false one. The stack has the file that really runs. The working
  // directory is not searched, because it may belong to somebody else.
  return installedFor(callSites()[0]?.getFileName())
    ?? installedFor(typeof __filename === "string" ? __filename : process.argv[1])
    ?? program;
}

function installedFor(file?: string | null): string | undefined {
  try {
    // The bundlers of Next.js replace each call of createRequire that they can see.
    const { resolve: locate } = Reflect.get(Module, "createRequire")(file ?? "");
    if (!process.versions.bun) return locate(`${PACKAGE}/pawl`);
    // Bun would download a missing package, and in a registry this name is not ours.
    return locate.paths(PACKAGE)?.map((folder) => `${folder}/${PACKAGE}/pawl`).find(existsSync);
  } catch {
    return undefined;
  }
}

/** Says how to get a program that was not found. */
export function adviceForMissing(program: string): string {
  const otherwise = "put it in PATH, or name it: new Client(url, { program })";
  if (program !== "pawl") return `Install it there, ${otherwise}`;
  if (process.env.NEXT_RUNTIME) {
    return `Next.js copies the package ${PACKAGE} into a build only if it is installed, and next.config.js has this line: ` +
      'outputFileTracingIncludes: { "/**": ["./node_modules/pawlock-*/*"] }';
  }
  return `If this is a bundle, copy node_modules/${PACKAGE} into a node_modules beside it. ` +
    `Otherwise install it with that package (see docs/start/node.md), ${otherwise}`;
}
