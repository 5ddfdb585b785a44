// Tracers keep the current span in the async context, which timers, sockets and child processes inherit.
import { AsyncResource } from "node:async_hooks";

type Run = <T>(start: () => T) => T;

/**
 * Calls start in the async context of this package's import. Use it for work that outlasts a call and its lease, or a
 * tracer keeps adding that work to the caller's trace. Datadog sends a trace only when all its child processes have exited.
 *
 * Never connect to Redis in it: the application's credentials provider may read the caller's context.
 */
export const inBackground: Run = captureContext();

function captureContext(): Run {
  try {
    // The inner bind gives each call its own copy of the context, because a tracer may change it with enterWith.
    const run: Run = AsyncResource.bind(<T>(start: () => T): T => AsyncResource.bind(start)());
    if (run(() => true) === true) return run;
  } catch {
    // An application's test has mocked node:async_hooks.
  }
  return (start) => start();
}
