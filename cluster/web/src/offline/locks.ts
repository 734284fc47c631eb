// The Web Locks by which the tabs and workers of one offline database (the "store") coordinate. Locks say who is alive: the browser
// releases a lock when its tab or worker ends, also by a crash. No timer is involved.
import { onAbort } from "../retry.js";

/**
 * Names a lock of a store. Tabs of different builds must agree on these names. The roles:
 *
 * - "office": held by the one worker that may open the database, the host (worker.ts), and by `erase`.
 * - "host": held by a host while it serves, so that tabs notice its end.
 * - "tab": held by each tab, so that the host notices its end.
 * - "candidate": held by each worker that has downloaded its program, and so could become the host.
 */
export function lockName(store: string, role: "office" | "host" | "tab" | "candidate", id = ""): string {
  return `${store} ${role} ${id}`;
}

/** Takes a lock, and keeps it until the signal aborts. */
export function hold(name: string, signal?: AbortSignal): Promise<void> {
  return new Promise((granted, failed) => {
    const keep = () => {
      granted();
      return new Promise<void>((release) => onAbort(signal, release));
    };
    navigator.locks.request(name, keep).catch(failed);
  });
}

/** Calls `act` when nobody holds a lock any more, unless the signal aborts first. */
export function onReleased(name: string, signal: AbortSignal, act: () => void): void {
  const released = () => signal.aborted || act();
  navigator.locks.request(name, { mode: "shared", signal }, () => undefined).then(released, () => undefined);
}
