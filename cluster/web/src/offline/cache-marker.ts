// A page in WebKit's back/forward cache misses the message of `erase` (erase.ts). When it returns, it must neither show the erased data
// nor create the store again. So a page that enters the cache leaves a marker in localStorage, which `erase` removes. All pages of a
// store share one marker, and nothing of it outlasts an erasure. localStorage usually tells before the page can be painted.

function keyOf(store: string): string {
  return `${store} cached`;
}

/** Returns undefined if the page may not use localStorage, or if that is full. */
function withLocalStorage<T>(act: (storage: Storage) => T): T | undefined {
  try {
    return act(localStorage);
  } catch {
    return undefined;
  }
}

/** Leaves the marker, and returns a function that reports whether the store has been erased since. */
export function setCacheMarker(store: string): () => boolean {
  const key = keyOf(store);
  const marker = withLocalStorage((storage) => {
    const value = storage.getItem(key) ?? String(Math.random());
    storage.setItem(key, value);
    return value;
  });
  return () => withLocalStorage((storage) => marker !== undefined && storage.getItem(key) !== marker) ?? false;
}

/** For how many milliseconds after its return a page goes on checking its marker, and how often. */
const checkTime = 5000;
const checkInterval = 20;

/** Calls `erased` if the marker disappears soon. A process that was suspended first reads its own old copy of localStorage. */
export function onLateErasure(wasErased: () => boolean, signal: AbortSignal, erased: () => void): void {
  const end = performance.now() + checkTime;
  const check = () => {
    if (signal.aborted) return;

    if (wasErased()) erased();
    else if (performance.now() < end) setTimeout(check, checkInterval);
  };
  setTimeout(check, 0);
}

export function removeCacheMarker(store: string): void {
  // A browser process does not notify other processes of a removal if its own copy of localStorage lacks the marker. So write the marker
  // first.
  withLocalStorage((storage) => storage.setItem(keyOf(store), ""));
  withLocalStorage((storage) => storage.removeItem(keyOf(store)));
}
