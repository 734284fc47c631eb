// iOS may end WebKit's storage process while a page is in the background. From then on, IndexedDB fails in that document and in all its
// workers, with "Connection to Indexed Database server lost. Refresh the page". The data is intact, and a new document can reach it.
// So the page then adds a hidden frame, and opens databases and starts workers through that frame's window.

type StorageWindow = Pick<typeof globalThis, "indexedDB" | "Worker">;

let frame: HTMLIFrameElement | undefined;
let repairing: Promise<void> | undefined;

function windowOf(element: HTMLIFrameElement | undefined): StorageWindow {
  return (element?.contentWindow ?? globalThis) as StorageWindow;
}

/** Returns the window to use. Its errors and Blobs may fail `instanceof`. */
export function storageWindow(): StorageWindow {
  return windowOf(frame);
}

/** Calls `create` while the global `Worker` is that of the window to use. Bundlers find a worker's script only through that global. */
export function withStorageWorker(create: () => Worker): Worker {
  if (!frame) return create();

  const own = Worker;
  globalThis.Worker = storageWindow().Worker;
  try {
    return create();
  } finally {
    globalThis.Worker = own;
  }
}

export function nameOf(error: unknown): string {
  return (error as Partial<Error> | null | undefined)?.name ?? "";
}

/** Returns the error of IndexedDB, if a window or a worker can no longer reach it. It opens the named database, but never creates it. */
export function lostStorage(scope = storageWindow(), name = "martinelli probe"): Promise<DOMException | undefined> {
  const probe = new Promise<DOMException | undefined>((resolve) => {
    const request = scope.indexedDB.open(name);
    request.onupgradeneeded = () => request.transaction?.abort();
    request.onerror = () => resolve(request.error?.name === "UnknownError" ? request.error : undefined);
    request.onsuccess = () => {
      request.result.close();
      resolve(undefined);
    };
  });
  return probe.catch(() => undefined); // It throws if the page may not store data at all.
}

/** Replaces the window if it has lost IndexedDB, and a new one has not. It never fails. */
export function repairStorage(): Promise<void> {
  repairing ??= replaceWindow()
    .catch(() => undefined) // The next use of IndexedDB reports what is wrong.
    .finally(() => (repairing = undefined));
  return repairing;
}

async function replaceWindow(): Promise<void> {
  if (!(await lostStorage())) return;

  const next = document.createElement("iframe");
  next.style.display = "none";
  document.documentElement.append(next);

  // An earlier frame stays, because its workers would end without notice.
  if (await lostStorage(windowOf(next))) next.remove();
  else frame = next;
}

/** Opens or deletes a database by `act`. If IndexedDB is lost, it calls `act` once more, with that of a new window. */
export async function withIndexedDB<T>(act: (factory: IDBFactory) => Promise<T>): Promise<T> {
  const used = storageWindow();
  try {
    return await act(used.indexedDB);
  } catch (error) {
    if (nameOf(error) !== "UnknownError") throw error;

    await repairStorage();
    if (storageWindow() === used) throw error;
    return act(storageWindow().indexedDB);
  }
}
