// `client.watch` and `client.peek`, on top of the client's Store (store.ts). When the Audience (audience.ts) says that the user may
// have changed, all watches of the store stop and their values are dropped. They start again when values may show.

import type { Audience } from "./audience.js";
import type { Json } from "./codec.js";
import { type MartinelliError, notify, typed } from "./errors.js";
import type { Store } from "./store.js";
import type { OnError } from "./subscriptions.js";
import type { LiveRef } from "./variables.js";

interface Watcher<T> {
  onValue: (value: T) => void;
  onError: OnError;
  /** Is called when the value is dropped. A watcher that has it stays registered after an error. */
  onReset: (() => void) | undefined;
  isStopped?: boolean;
}

/** The store's watch of one target, with its watchers. `stop` is undefined while the watch does not run. */
interface SharedWatch {
  ref: LiveRef<unknown>;
  watchers: Set<Watcher<unknown>>;
  value?: unknown;
  stop?: (() => void) | undefined;
}

/** Lets all watchers of a reference share one watch of the store, and one decoded value. */
export class Watches {
  readonly #store: Store;
  readonly #audience: Audience;
  readonly #all = new Map<string, SharedWatch>();

  constructor(store: Store, audience: Audience) {
    this.#store = store;
    this.#audience = audience;
    audience.listen(() => this.#onAudienceChange());
  }

  peek<T>(ref: LiveRef<T>): T | undefined {
    return this.#all.get(JSON.stringify(ref.target))?.value as T | undefined;
  }

  /** Adds a watcher, and returns what removes it. The watcher is never called before `add` returns, so it can use that result. */
  add<T>(ref: LiveRef<T>, { onValue, onError, onReset }: Watcher<T>): () => void {
    const id = JSON.stringify(ref.target);
    const shared = this.#all.get(id) ?? { ref, watchers: new Set() };
    this.#run(id, shared);
    this.#all.set(id, shared);
    let last: unknown;
    const watcher: Watcher<unknown> = {
      onValue(value) {
        if (value === undefined || value === last) return;
        last = value;
        onValue(value as T);
      },
      onError(error) {
        last = undefined;
        onError(error);
      },
      onReset:
        onReset &&
        (() => {
          last = undefined;
          onReset();
        }),
    };
    shared.watchers.add(watcher);
    queueMicrotask(() => {
      if (shared.watchers.has(watcher)) watcher.onValue(shared.value);
    });
    return () => {
      watcher.isStopped = true;
      shared.watchers.delete(watcher);
      // React unmounts one component before it mounts the next, which may want the same value.
      queueMicrotask(() => this.#tidy(id, shared));
    };
  }

  /** Begins the store's watch, unless it runs or must wait for a login. */
  #run(id: string, shared: SharedWatch): void {
    if (shared.stop || this.#audience.isHidden) return;
    const fail = (error: MartinelliError) =>
      queueMicrotask(() => {
        if (shared.stop !== stop) return; // This watch of the store has been stopped or replaced meanwhile.
        const watchers = [...shared.watchers];
        for (const watcher of watchers) if (!watcher.onReset) shared.watchers.delete(watcher);
        halt(shared);
        this.#tidy(id, shared);
        for (const watcher of watchers) if (!watcher.isStopped) notify(() => watcher.onError(error));
      });
    const show = (whole: Json) => {
      try {
        shared.value = shared.ref.decode(whole);
      } catch (error) {
        fail(typed(error));
      }
      // A watcher may write. Later watchers then get the newest value, once.
      for (const watcher of shared.watchers) notify(() => watcher.onValue(shared.value));
    };
    const stop = this.#store.watch(shared.ref, show, fail);
    shared.stop = stop;
  }

  #onAudienceChange(): void {
    const all = [...this.#all];
    if (this.#audience.isHidden) {
      for (const [, shared] of all) halt(shared);
      for (const [, { watchers }] of all) for (const { onReset } of watchers) if (onReset) notify(onReset);
    } else {
      for (const [id, shared] of all) this.#run(id, shared);
    }
  }

  /** Ends a watch that has no watchers left. */
  #tidy(id: string, shared: SharedWatch): void {
    if (shared.watchers.size > 0 || this.#all.get(id) !== shared) return;
    this.#all.delete(id);
    halt(shared);
  }
}

function halt(shared: SharedWatch): void {
  shared.stop?.();
  shared.stop = shared.value = undefined;
}
