// A page in WebKit's back/forward cache misses the message of `erase` (erase.ts). When it returns, it must neither show the erased data
// nor create the store again. So a page that enters the cache leaves a marker in localStorage, which `erase` removes. All pages of a
// store share one marker, and nothing of it outlasts an erasure. localStorage answers at once, before the page can be painted.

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

export function removeCacheMarker(store: string): void {
  withLocalStorage((storage) => storage.removeItem(keyOf(store)));
}
