// The base of SharedText (text.ts) and SharedList (list.ts). These are "handles": each `openText` or `openList` returns a new one,
// with its own callbacks and its own `close`. The state is in the Document (document.ts), which all handles of one variable in one
// client share. A closed handle keeps listening until the document's edits are saved, so that it can still report a refusal.
//
// The document calls its listeners with News: a `change` with the splices that it has caused, a `refusal` with what the
// refused edits had inserted, or neither if only its status has changed. It ends by itself, with the error "Closed",
// when it has no listener and no unsaved edit. `outbox.writes` has the unsaved edits, and `outbox.has` also counts the
// parts into which an edit was divided.

import { type Client, socketKey } from "../client.js";
import type { Json } from "../codec.js";
import { MartinelliError } from "../errors.js";
import { idOf } from "../offline/messages.js";
import type { Tab } from "../offline/tab.js";
import type { Target } from "../protocol.js";
import { onAbort } from "../retry.js";
import type { Splice } from "../sequences.js";
import type { Socket } from "../socket.js";
import { logError, type OnError } from "../subscriptions.js";
import { rootId } from "./delta.js";
import { type Cause, Document, type News } from "./document.js";
import type { Draft } from "./draft.js";
import { Routes } from "./feed.js";
import type { Content } from "./order.js";
import { jsonOf } from "./replica.js";

/** `V` is a string, or an array of elements. */
export interface OpenOptions<V> {
  /** Ends the wait for the first value. */
  signal?: AbortSignal | undefined;
  /** Gets the error that ends the text or list, such as "Denied". Without it, the error goes to the console. */
  onError?: OnError | undefined;
  /**
   * Receives the content inserted by edits that could not be saved and were rolled back. Without this callback, the error goes to the
   * console.
   */
  onRefusal?: ((error: MartinelliError, inserted: V) => void) | undefined;
}

export interface EditOptions {
  /** Whether undo reverts the edit as a separate step (the default), together with the previous edit, or never. */
  undo?: "step" | "merge" | "never" | undefined;
  /** Watchers get this, so that an editor can skip its own edits. */
  origin?: unknown;
}

/** Receives splices, which must be applied in order. */
export type Watcher<V> = (splices: readonly Splice<V>[], about: { cause: Cause; origin: unknown }) => void;

/** A place that stays at its character or element, but does not follow a move. It is the text form of Go's `crdt.Cursor`. */
export type Cursor = string;

const documents = /* @__PURE__ */ new WeakMap<Client, Map<string, Document>>();

/** Returns the client's document of a variable, and creates it if there is none. */
export function documentOf(client: Client, target: Target, isText: boolean): Document {
  const all = documents.get(client) ?? new Map<string, Document>();
  documents.set(client, all);
  const known = all.get(idOf(target));
  if (known) return known;
  const document = new Document(new Routes(target, client[socketKey] as Socket, client.offline as Tab | undefined), isText);
  all.set(idOf(target), document);
  onAbort(document.ended, () => all.delete(idOf(target)));
  return document;
}

/** Creates a handle when the document has its first value. */
export function whenLoaded<S>(document: Document, signal: AbortSignal | undefined, make: () => S): Promise<S> {
  let forget: (() => void) | undefined;
  return new Promise<S>((resolve, reject) => {
    const check = () => {
      if (signal?.aborted) reject(new MartinelliError({ code: "Cancelled", message: "The request was cancelled", fate: "not-run" }));
      else if (document.error) reject(document.error);
      else if (document.isLoaded) resolve(make());
      else return;
      stop();
    };
    const stop = document.listen(check);
    forget = onAbort(signal, check);
    check();
  }).finally(forget);
}

/** What open texts and lists have in common. All edits show at once, and are saved in the background. */
export abstract class Shared<V> {
  protected readonly document: Document;
  readonly #closed = new AbortController();

  constructor(document: Document, { onError = logError, onRefusal = logError }: OpenOptions<V>) {
    this.document = document;
    let hasFailed = false;
    const stop = document.listen(({ refusal }) => {
      if (this.#closed.signal.aborted && this.unsaved === 0) stop();
      if (refusal) onRefusal(refusal.error, this.decode(refusal.values));
      const { error } = document;
      if (!error || hasFailed || error.code === "Closed" || this.#closed.signal.aborted) return;
      hasFailed = true;
      onError(error);
    });
    onAbort(this.#closed.signal, () => this.unsaved === 0 && stop());
  }

  protected abstract decode(values: Json[]): V;

  /** The length, in UTF-16 units for a text and in elements for a list. */
  get length(): number {
    return this.document.replica.order.width;
  }

  /** How many edits neither a silo nor the edge node has stored. They are lost if the page closes. */
  get unsaved(): number {
    return this.document.outbox.writes.size;
  }

  /** It is false after `close`, and after an error. Edits then throw. */
  get isOpen(): boolean {
    return !this.document.error && !this.#closed.signal.aborted;
  }

  get canUndo(): boolean {
    return this.document.history.steps.undo.length > 0;
  }

  get canRedo(): boolean {
    return this.document.history.steps.redo.length > 0;
  }

  /** Reports each later change, until the returned function is called. */
  watch(watcher: Watcher<V>): () => void {
    return this.#listen(({ change }) => {
      if (!change?.trace.length) return;
      const splices = change.trace.map(({ at, remove, insert }) => ({ at, remove, insert: this.decode(insert.map(jsonOf)) }));
      watcher(splices, { cause: change.cause, origin: change.origin });
    });
  }

  /** Calls the listener when any property may have changed, until the returned function is called. */
  subscribe(listener: () => void): () => void {
    const tell = () => listener();
    const stops = [this.#listen(tell), onAbort(this.#closed.signal, tell)];
    return () => stops.forEach((stop) => stop());
  }

  /** Returns a cursor that stays behind what precedes a position, or before what follows it. */
  cursor(at: number, stays: "behind" | "before" = "behind"): Cursor {
    this.checkRange(at, 0);
    const { replica } = this.document;
    // A cursor is "<" for before or ">" for behind, and an id. With the root's id they stand for the end and the start.
    if (stays === "before") return `<${at === this.length ? rootId : replica.idAt(at)}`;
    return `>${at === 0 ? rootId : replica.idAt(at - 1)}`;
  }

  /** Returns where a cursor is now, also if its character was deleted. It is undefined until that character has arrived. */
  position(cursor: Cursor): number | undefined {
    if (!/^[<>]\d+\.\d+$/.test(cursor)) return undefined;
    return cursor === `<${rootId}` ? this.length : this.document.replica.positionOf(cursor.slice(1), cursor.startsWith("<"));
  }

  /** Reverts this client's last edit, and reports whether there was one. What others have written stays. */
  undo(): boolean {
    return this.#revert("undo");
  }

  redo(): boolean {
    return this.#revert("redo");
  }

  /** Waits until the edits so far are saved. It rejects if an edit is refused meanwhile. */
  flush(): Promise<void> {
    const { outbox } = this.document;
    const awaited = [...outbox.writes];
    return new Promise((resolve, reject) => {
      const check = ({ refusal }: News) => {
        if (refusal) reject(refusal.error);
        else if (awaited.findLast((write) => outbox.has(write))) return;
        resolve();
        stop();
      };
      const stop = this.document.listen(check);
      check({});
    });
  }

  /** Ends the watches of this handle. Its unsaved edits are still sent. */
  close(): void {
    this.#closed.abort();
  }

  protected checkRange(at: number, count: number): void {
    if (Number.isInteger(at) && Number.isInteger(count) && at >= 0 && count >= 0 && at + count <= this.length) return;
    throw new RangeError(`The range from ${at} to ${at + count} does not fit. Give integers from 0 to ${this.length}`);
  }

  protected change(make: (draft: Draft) => void, { undo, origin }: EditOptions = {}): void {
    this.#checkOpen();
    const record = (draft: Draft) => {
      make(draft);
      if (undo !== "never") this.document.history.record(draft.acts, undo === "merge");
    };
    this.document.change("edit", record, origin);
  }

  /** Returns a function that computes something of the contents, once for each change. */
  protected cached<T>(compute: (contents: Content[]) => T): () => T {
    let last: { version: number; value: T } | undefined;
    return () => {
      const { version, replica } = this.document;
      if (last?.version !== version) last = { version, value: compute(replica.order.shown().map(({ shown }) => shown as Content)) };
      return last.value;
    };
  }

  #revert(way: "undo" | "redo"): boolean {
    this.#checkOpen();
    return this.document.change(way, (draft) => this.document.history.revert(draft, way));
  }

  #checkOpen(): void {
    if (!this.#closed.signal.aborted) return;
    throw new MartinelliError({ code: "Closed", message: "The text or list was closed. Open it again", fate: "not-run" });
  }

  #listen(listener: (news: News) => void): () => void {
    const stop = this.document.listen(listener);
    const forget = onAbort(this.#closed.signal, stop);
    return () => {
      forget();
      stop();
    };
  }
}
