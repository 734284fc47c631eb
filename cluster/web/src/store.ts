// Store is the seam between a client and the source of its variables and views. It has two implementations: ThinStore (thin.ts) asks
// the silos over the socket, and Tab (offline/tab.ts) asks an edge node in the browser. calls.ts and watches.ts use it, and do the
// encoding and decoding.

import type { Json } from "./codec.js";
import type { MartinelliError } from "./errors.js";
import type { Change, Splice, Target } from "./protocol.js";
import type { CallOptions, Policy } from "./retry.js";

export type { Change, Target };

/** A variable, a view or a page, without its type. */
export interface Source {
  readonly target: Target;
  /** Returns a text that is the same for equal elements, or for entries with equal keys. Only collections have it. */
  readonly identify?: (element: Json) => string;
  /** Applies a splice to the whole value. Only texts and lists have this function. */
  readonly splice?: (whole: Json, splice: Splice<Json>) => Json;
}

/** Reads, watches and writes variables and views, as JSON. */
export interface Store {
  /** The only principal to whom the store may show values. It is set only for a store that keeps values. */
  readonly user?: string | undefined;
  read(source: Source, options?: CallOptions): Promise<Json>;
  /** Reports the whole value, at first and after each change. An error ends the watch, and so does calling the returned function. */
  watch(source: Source, onValue: (whole: Json) => void, onError: (error: MartinelliError) => void): () => void;
  /** The store applies the client's timeout if the write has none. */
  write(source: Source, change: Change, options?: CallOptions): Promise<void>;
  /** Waits until the silos have the writes that have resolved. Only a store that keeps writes has it. */
  drain?(options?: CallOptions): Promise<void>;
  close(): void;
}

/** Reports whether a change would count twice if it were made twice: an increment, a take, or a write of a composed variable. */
export function counts(change: Change): boolean {
  return change.increment !== undefined || change.take !== undefined || change.parts !== undefined;
}

/**
 * Gives an idempotency key to a write that counts, splices or moves. A write without a key is not repeated after a lost answer: its
 * first attempt could still arrive, and undo a later write although both have succeeded.
 */
export function writePolicy(change: Change, options?: CallOptions): Policy {
  return { ...options, idempotencyKey: options?.idempotencyKey ?? (counts(change) || change.splices || change.moves ? true : undefined) };
}
