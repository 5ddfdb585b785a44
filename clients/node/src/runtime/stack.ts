/** Returns the calls on the stack, and then the async functions that await them. */
export function callSites(): NodeJS.CallSite[] {
  const settings = { stackTraceLimit: Infinity, prepareStackTrace: (_: Error, calls: NodeJS.CallSite[]) => calls };
  const before = Object.keys(settings).map((name): [string, unknown] => [name, Reflect.get(Error, name)]);
  for (const [name, value] of Object.entries(settings)) Reflect.set(Error, name, value); // Reflect.set does not throw if Error is frozen.
  const calls: unknown = new Error().stack;
  for (const [name, value] of before) Reflect.set(Error, name, value);
  return Array.isArray(calls) ? (calls as NodeJS.CallSite[]) : [];
}
