import type { Json } from "./codec.js";
import { type MartinelliError, notify, typed } from "./errors.js";
import type { Store } from "./store.js";
import type { OnError } from "./subscriptions.js";
import type { LiveRef } from "./variables.js";

interface Watcher<T> {
  onValue(value: T): void;
  onError: OnError;
}

interface Shared {
  watchers: Set<Watcher<unknown>>;
  value?: unknown;
  stop?: () => void;
}

/** Lets all watchers of a reference share one watch of the store, and one decoded value. */
export class Watches {
  readonly #store: Store;
  readonly #all = new Map<string, Shared>();

  constructor(store: Store) {
    this.#store = store;
  }

  peek<T>(ref: LiveRef<T>): T | undefined {
    return this.#all.get(JSON.stringify(ref.target))?.value as T | undefined;
  }

  /** Never calls the watcher before it has returned, so that the watcher can use the result. */
  add<T>(ref: LiveRef<T>, { onValue, onError }: { onValue: (value: T) => void; onError: OnError }): () => void {
    const id = JSON.stringify(ref.target);
    const shared = this.#all.get(id) ?? this.#begin(id, ref);
    let last: T | undefined;
    const watcher: Watcher<T | undefined> = {
      onValue(value) {
        if (value === undefined || value === last) return;
        last = value;
        onValue(value);
      },
      onError,
    };
    shared.watchers.add(watcher);
    queueMicrotask(() => {
      if (shared.watchers.has(watcher)) watcher.onValue(shared.value as T | undefined);
    });
    return () => {
      shared.watchers.delete(watcher);
      // React unmounts one component before it mounts the next, which may want the same value.
      queueMicrotask(() => {
        if (shared.watchers.size === 0) this.#end(id, shared);
      });
    };
  }

  #begin(id: string, ref: LiveRef<unknown>): Shared {
    const shared: Shared = { watchers: new Set() };
    const fail = (error: MartinelliError) =>
      queueMicrotask(() => {
        this.#end(id, shared);
        for (const watcher of shared.watchers) notify(() => watcher.onError(error));
        shared.watchers.clear();
      });
    const show = (whole: Json) => {
      try {
        shared.value = ref.decode(whole);
      } catch (error) {
        fail(typed(error));
      }
      // A watcher may write. Those after it then get the newest value, once.
      for (const watcher of shared.watchers) notify(() => watcher.onValue(shared.value));
    };
    shared.stop = this.#store.watch(ref, show, fail);
    this.#all.set(id, shared);
    return shared;
  }

  #end(id: string, shared: Shared): void {
    if (this.#all.get(id) !== shared) return;
    this.#all.delete(id);
    shared.stop?.();
  }
}
