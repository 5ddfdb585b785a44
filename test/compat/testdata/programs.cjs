// TypeScript programs that users write, by name. types.cjs compiles each after the prelude.
// A /*comment*/ is what CHANGELOG.md tells users to add.

exports.prelude = `
  import { mock } from "node:test";
  import { jest } from "@jest/globals";
  import { vi, type Mocked } from "vitest";
  import { Client, MemoryClient } from "pawlock";
  import * as pawl from "pawlock";
  declare const client: Client, lock: pawl.Lock, lease: pawl.Lease, flag: boolean;
`;

// The compiler infers a type from value, and the program then supplies its own T. These break if a result's type narrows.
const inferred = (value) => ({
  "variable": `let x/*: T*/ = ${value}; x = own;`,
  "field": `class Job { x/*: T*/ = ${value} } new Job().x = own;`,
  "default parameter": `const work = (x/*: T*/ = ${value}) => x; work(own);`,
  "array": `const all/*: T[]*/ = [1, 2].map(() => ${value}); all.push(own);`,
  "map": `new Map/*<number, T>*/([[1, ${value}]]).set(2, own);`,
  "wrapped": `declare const logged: (x: T) => T; let x/*: T*/ = ${value}; x = logged(x);`,
  "cast": `interface Counted extends T { count: number } ${value} /*as unknown*/ as Counted;`,
  "overridden own method": `class Job { get()/*: T*/ { return ${value} } } class Fake extends Job { override get() { return own } }`,
  "Jest spy on own method": `class Job { get()/*: T*/ { return ${value} } } jest.spyOn(new Job(), "get").mockReturnValue(own);`,
  "Vitest mock of own function": `const get = ()/*: T*/ => ${value}; vi.mocked(get).mockReturnValue(own);`,
});

// The program replaces or wraps the client's method m. These break if its overloads change.
const replaced = (m, args) => ({
  "subclass": `class Mine extends Client { override ${m}(...a: Parameters<Client["${m}"]>): T { return super.${m}(...a) } }`,
  "inferred subclass": `class Mine extends MemoryClient { override ${m}(...a: Parameters<Client["${m}"]>) { return super.${m}(...a) } }`,
  "implements": `class Fake implements Pick<Client, "${m}"> { ${m}() { return own } }`,
  "satisfies": `({ ${m}: (first) => (first.length, own) }) satisfies Partial<Client>;`,
  "assignment": `const real = client.${m}.bind(client); client.${m} = () => own; client.${m} = real;`,
  "own interface": `const mine: { ${m}(...a: Parameters<Client["${m}"]>): T } = client;`,
  "ReturnType": `const x: ReturnType<Client["${m}"]> = own;`,
  "union": `declare const either: Client | { ${m}(...a: unknown[]): T }; either.${m}(${args}).run(() => 1);`,
  "union with a subclass": `class Mine extends Client { x = 1; override ${m}(): T { return own } } declare const c: Mine | MemoryClient; c.${m}(${args});`,
  "generic wrapper": `declare function wrap<A extends unknown[], R>(f: (...a: A) => R): typeof f; let x = wrap(client.${m}.bind(client))(${args}); x = own;`,
  "jest.Mocked": `declare const fake: jest.Mocked<Client>; fake.${m}.mockReturnValue(own); const c: Client = fake;`,
  "jest.Mocked literal": `const fake: jest.Mocked<Pick<Client, "${m}">> = { ${m}: jest.fn<Client["${m}"]>() };`,
  "jest.fn": `client.${m} = jest.fn(() => own); client.${m} = jest.fn<Client["${m}"]>().mockReturnValue(own);`,
  "jest.spyOn": `jest.spyOn(Client.prototype, "${m}").mockImplementation((first) => (first.length, own));`,
  "jest.mocked": `jest.mocked(client.${m}).mockReturnValue(own); jest.mocked(client).${m}.mockReturnValueOnce(own);`,
  "Vitest's Mocked": `declare const fake: Mocked<Client>; fake.${m}.mockReturnValue(own);`,
  "vi.fn": `client.${m} = vi.fn(() => own); client.${m} = vi.fn<Client["${m}"]>(() => own);`,
  "vi.spyOn": `vi.spyOn(client, "${m}").mockReturnValue(own); vi.mocked(client.${m}).mockImplementation(() => own);`,
  "node:test": `mock.method(client, "${m}", () => own);`,
});

const programs = exports.programs = {
  "run": `const token: bigint = await client.mutex("k", { ttlMs: 1 }).run(async ({ token, signal }) => (signal.throwIfAborted(), token));`,
  "await using": `await using held = await lock.acquire({ waitMs: 0 }); held.check();`,
  "chosen method": `client[flag ? "readLock" : "writeLock"]("k").run(() => 1); (flag ? client.mutex : client.readLock).call(client, "k");`,
  "subclass with default options": `class Mine extends Client { override mutex(key: string, o: pawl.LockOptions = {}) { return super.mutex(key, o) } }`,
  "mocked acquire": `jest.spyOn(lock, "acquire").mockResolvedValue(lease); vi.spyOn(lock, "run").mockImplementation(async (work) => work(lease));`,
  "errors": `declare const error: unknown; if (error instanceof pawl.LockHeldError) error.holder?.label.length; new pawl.LockLostError("lost");`,
};

function add(subject, type, patterns) {
  for (const [name, code] of Object.entries(patterns)) {
    programs[`${subject} as ${type}: ${name}`] = `type T = pawl.${type}; declare const own: T; ${code}`;
  }
}

for (const [method, args, type] of [
  ["mutex", `"k"`, "Lock"], ["readLock", `"k"`, "Lock"], ["writeLock", `"k"`, "Lock"], ["semaphore", `"k", 2`, "Lock"], ["once", `"k", 1000`, "Lock"],
  ["multi", "[lock]", "Multi"], ["election", `"k"`, "Election"],
]) {
  const call = `client.${method}(${args})`;
  add(method, type, { ...inferred(call), ...replaced(method, args) });
  if (type === "Lock") add(method, "InspectableLock", { ...inferred(call), holders: `(await ${call}.holders()).map((holder) => holder.label);` });
}

for (const [call, type] of [[`client.mutex("k").acquire()`, "Lease"], [`client.resume("")`, "Lease"], ["client.multi([lock]).acquire()", "MultiLease"]]) {
  add(call, type, { variable: inferred(`await ${call}`).variable });
}
