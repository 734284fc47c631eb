// Web Locks for work in a page. WebKit, the engine of Safari, releases the locks of a page that enters the back/forward cache. When the
// page returns, its work goes on, but all its requests for locks reject with an AbortError.

/** Reports whether a request for a lock has failed because its page was in the back/forward cache, or because its signal has aborted. */
export function isAborted(error: unknown): boolean {
  return error instanceof DOMException && error.name === "AbortError";
}

/**
 * Runs `act` once under a lock, and returns its result. After the back/forward cache, it takes the lock again for the rest of the work.
 * Another tab may have held the lock meanwhile. The signal ends only the wait for the lock.
 */
export async function withLock<T>(name: string, act: () => T | Promise<T>, signal?: AbortSignal): Promise<T> {
  let work: Promise<T> | undefined;
  const run = async () => act();
  const granted = () => {
    work ??= run();
    return work.catch(() => undefined); // An AbortError of the work must not look like one of the lock.
  };

  for (;;) {
    try {
      await (signal ? navigator.locks.request(name, { signal }, granted) : navigator.locks.request(name, granted));
      break;
    } catch (error) {
      if (!isAborted(error) || signal?.aborted) throw error;
    }
  }
  return work as Promise<T>;
}
