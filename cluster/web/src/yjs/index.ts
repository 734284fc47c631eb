// The entry point `@martinelli/client/yjs`. It stores a Yjs document in a variable that is a set of strings. Each element, a "piece",
// is one Yjs update (pieces.ts). The provider watches the set, and applies new pieces to the document (`#take`). It writes local edits
// as new pieces (`#drain`), and merges small ones. When a write may have been lost, it compares the document with the pieces, and
// writes what they lack. awareness.ts carries the carets.

import { Awareness } from "y-protocols/awareness";
import * as Y from "yjs";

import { type Client, socketKey } from "../client.js";
import { isTransient, MartinelliError, notify, typed } from "../errors.js";
import type { OfflineStore } from "../offline/types.js";
import { enter, type PresenceRef } from "../presence.js";
import type { Change } from "../protocol.js";
import { backoff, sessionChanged, sleep } from "../retry.js";
import type { Socket } from "../socket.js";
import { logError, type OnError } from "../subscriptions.js";
import type { SetWriter, VariableRef } from "../variables.js";
import { type AwarenessValue, Bridge } from "./awareness.js";
import { fitting, newPiece, Pieces, updateOf } from "./pieces.js";

export type { AwarenessValue };

/** A `variable.Set[string]` that holds one document, and nothing else. */
export type UpdatesRef = VariableRef<readonly string[], SetWriter<string>>;

export interface YjsOptions {
  /** The room that carries `awareness`. Without one, it stays in this page. */
  room?: PresenceRef<AwarenessValue> | undefined;
  /** Receives refusals, and elements that are not updates. The default is the console. */
  onError?: OnError | undefined;
  /** Bounds the bytes of updates in a write that merges them. The default of 700,000 is two thirds of the silos' MaxMessage. */
  maxBytes?: number | undefined;
}

function ended(): MartinelliError {
  return new MartinelliError({ code: "Closed", message: "The provider has ended, and saves nothing. Create a new one", fate: "not-run" });
}

/**
 * Keeps a document of Yjs equal to a variable.
 *
 * The provider ends with `destroy`, with the end of the document or the client, with another user's login, at another
 * cluster, and after a refusal to read. `flush` fails from then on.
 *
 * A refused edit stays in the document, and is written again with the next edit or `flush`. What the silos have lost is
 * written again too.
 *
 * Each write adds one element to the variable. At 32 elements, a writer replaces the small ones by one, in a single write.
 * So writers that merge at the same time lose nothing. When the small elements have half the size of the largest, all are
 * merged, and deleted content leaves the variable. Yjs keeps some bytes for each deleted range.
 *
 * With the edge node, the silos accept or refuse a write only later, and the provider cannot tell whether a refused write
 * was a merge. As a precaution, it stops merging after any refusal, until you dismiss the refusal. It still writes edits
 * meanwhile.
 *
 * One transaction may have about 750 KB. So may what a document has and its variable lacks, at the start or after a loss.
 * Beyond that, saving fails with `TooLarge` until enough is deleted, also from the history of undo.
 *
 * An element above a quarter of `maxBytes`, 175 KB by default, is not merged again, nor are the earlier elements of its
 * writers. What is deleted from these stays. For larger documents raise the silos' MaxMessage, and set `maxBytes` to two
 * thirds of it.
 */
export class YjsProvider {
  readonly doc: Y.Doc;
  readonly awareness: Awareness;
  /** Resolves when the document has the variable's first value. It rejects if that may not be read, or after `destroy`. */
  readonly loaded: Promise<void>;

  readonly #write: (change: Change) => Promise<void>;
  readonly #onError: OnError;
  readonly #maxBytes: number;
  readonly #pieces: Pieces;
  readonly #bridge: Bridge | undefined;
  readonly #life = new AbortController();
  /** It aborts before a write that waits for the connection is made for another user, or at another cluster. */
  readonly #sameUser = new AbortController();
  readonly #stops: (() => void)[] = [];
  readonly #unsaved: Uint8Array[] = [];
  /** The variable's last value. An element that `#pieces` lacks is not a valid update, and is left alone. */
  #elements: ReadonlySet<string> | undefined;
  /** The variable may lack a part of the document that is not in `#unsaved` either. Others cannot apply later edits without that part. */
  #inDoubt: boolean;
  #hasWritten = false;
  /**
   * The connection has changed after a write, and the next replica may lack what the last has confirmed. If pieces then vanish, the
   * provider saves without waiting for an edit, once for each connection.
   */
  #hasReconnected = false;
  #mayMerge = true;
  #saving: Promise<void> | undefined;

  constructor(client: Client, updates: UpdatesRef, doc: Y.Doc, { room, onError = logError, maxBytes = 700_000 }: YjsOptions = {}) {
    this.doc = doc;
    this.awareness = new Awareness(doc);
    const write = client.variable({ ...updates, writer: (write) => write }, { signal: this.#sameUser.signal });
    this.#write = (change) => write(() => change); // It can add and remove in one write.
    this.#onError = (error) => notify(() => onError(error));
    this.#maxBytes = maxBytes;
    this.#pieces = new Pieces(doc);
    this.#bridge = room && new Bridge(this.awareness, enter(client, room, { onError }));
    this.#inDoubt = doc.store.clients.size > 0;
    this.loaded = this.#watch(client, updates);
    this.loaded.catch(() => undefined); // onError receives the error.
    this.#noticeLosses(client);
    doc.on("update", this.#edited);
    doc.on("destroy", this.destroy);
  }

  /**
   * Returns who shows a state of `awareness`, as the silos say. Members choose their client ids. An id stays with the first
   * user who alone claims it, and other claims show under substitute ids.
   */
  principalOf(clientID: number): string | undefined {
    return this.#bridge?.peers.get(clientID)?.principal;
  }

  /** Waits until a silo or the offline store has all edits. It rejects if one is refused, and the next call or edit tries again. */
  async flush(): Promise<void> {
    const { signal } = this.#life;
    signal.throwIfAborted();
    if (this.#inDoubt && !this.#elements) await this.loaded;
    await this.#save();
    if (this.#inDoubt) signal.throwIfAborted();
  }

  /** Leaves the room, and stops following. Edits that wait get one more attempt: await `flush` first to be sure of them. */
  readonly destroy = (): void => {
    if (this.#life.signal.aborted) return;
    this.#life.abort(ended());
    this.doc.off("update", this.#edited);
    this.doc.off("destroy", this.destroy);
    for (const stop of this.#stops) stop();
    this.awareness.destroy();
  };

  #watch(client: Client, updates: UpdatesRef): Promise<void> {
    return new Promise((resolve, reject) => {
      const take = (elements: readonly string[]) => {
        if (this.#inDoubt && !this.#elements) void this.#save();
        resolve();
        this.#take(new Set(elements));
      };
      const fail = (error: MartinelliError) => {
        reject(error);
        this.destroy();
        this.#onError(error);
      };
      this.#stops.push(client.watch(updates, take, fail), () => reject(ended()));
    });
  }

  /**
   * Sets `#inDoubt` whenever a successful write may have been lost: with its silo, by a restore, or because the silos refuse what the
   * edge node had stored. It also ends the provider when the user or the cluster changes.
   */
  #noticeLosses(client: Client): void {
    const socket = client[socketKey] as Socket;
    const { login } = socket;
    let { session } = socket;
    this.#stops.push(
      client.onConnection(({ status }) => {
        this.#inDoubt ||= this.#elements !== undefined;
        this.#hasReconnected = this.#hasWritten;
        if (login === socket.login) session ??= socket.session;
        if (status === "closed") this.destroy();
        if (status !== "online" || session === socket.session) return;
        this.#sameUser.abort();
        this.destroy();
        this.#onError(sessionChanged());
      }),
    );
    if (!client.offline || !("onStatus" in client.offline)) return;
    const store = client.offline as OfflineStore;
    let { refused } = store.status;
    this.#stops.push(
      store.onStatus((status) => {
        if (status.refused === refused) return;
        this.#inDoubt = true;
        this.#mayMerge = status.refused < refused; // The refusal may be that of a merge.
        refused = status.refused;
      }),
    );
  }

  #take(elements: ReadonlySet<string>): void {
    const { all } = this.#pieces;
    const fresh = [...elements].filter((piece) => !this.#elements?.has(piece));
    const gone = [...all.keys()].filter((piece) => !elements.has(piece));
    for (const piece of gone) all.delete(piece);
    this.#inDoubt ||= gone.length > 0 && fresh.length === 0; // A merge would have added a piece.
    this.#elements = elements;
    if (this.#hasReconnected && gone.length > 0) {
      this.#hasReconnected = false;
      this.#inDoubt = true;
      void this.#save();
    }
    const apply = () => {
      for (const piece of fresh) {
        try {
          const update = updateOf(piece);
          Y.applyUpdate(this.doc, update, this);
          all.set(piece, update);
        } catch (cause) {
          const message = `The element that begins with ${piece.slice(0, 16)} is not a Yjs update, and is skipped. Remove it from the variable`;
          queueMicrotask(() => this.#onError(new MartinelliError({ code: "BadResponse", message, fate: "run", cause })));
        }
      }
    };
    if (fresh.length > 0) Y.transact(this.doc, apply, this, false);
  }

  readonly #edited = (update: Uint8Array, origin: unknown, _: Y.Doc, { local }: Y.Transaction): void => {
    if (origin === this) return;
    if (!local && !this.#elements) {
      this.#inDoubt = true; // The update is from a cache or the like, and the variable probably has it. Compare later.
      return;
    }
    this.#unsaved.push(update);
    void this.#save();
  };

  /** One write is in progress at a time, and the next has all edits that were made meanwhile. */
  #save(): Promise<void> {
    if (!this.#saving) {
      this.#saving = Promise.resolve().then(() => this.#drain()); // after the transaction
      this.#saving.catch((error: unknown) => this.#onError(typed(error)));
    }
    return this.#saving;
  }

  async #drain(): Promise<void> {
    let comparisons = 0; // They are bounded, because each refusal of the edge node brings new doubt.
    try {
      for (;;) {
        if (this.#unsaved.length === 0 && this.#inDoubt && this.#elements && !this.#life.signal.aborted && comparisons++ < 3) {
          this.#unsaved.push(...this.#pieces.lacking());
          this.#inDoubt = false;
        }
        if (this.#unsaved.length === 0) return;
        const some = fitting(this.#unsaved, this.#maxBytes / 8);
        await this.#writeWithRetries(Y.mergeUpdates(some));
        this.#unsaved.splice(0, some.length);
        this.#hasWritten = true;
        await this.#merge();
      }
    } catch (error) {
      if (typed(error).code === "TooLarge") {
        this.#unsaved.length = 0; // A comparison leaves out what is deleted by then.
        this.#inDoubt = true;
      }
      throw error;
    } finally {
      this.#saving = undefined;
    }
  }

  /** Repeats a write until it succeeds or is refused. Yjs ignores what comes twice. */
  async #writeWithRetries(update: Uint8Array): Promise<void> {
    for (let failures = 0; ; failures++) {
      const isLast = this.#life.signal.aborted;
      const error = await this.#write({ add: [newPiece(update)] }).then(() => undefined, typed);
      if (!error) return;
      if (isLast || !(isTransient(error) || error.code === "Timeout")) throw error;
      await sleep(backoff(failures, error), this.#life.signal);
    }
  }

  /** Merges small pieces if a merge is due. Nothing is lost if it fails, and the next edit tries again. */
  async #merge(): Promise<void> {
    if (!this.#mayMerge || this.#life.signal.aborted) return;
    try {
      const merge = this.#pieces.merge(this.#maxBytes);
      if (merge) await this.#write(merge);
    } catch (thrown) {
      const error = typed(thrown);
      this.#mayMerge = !["Denied", "TooLarge", "BadResponse"].includes(error.code);
      if (!this.#mayMerge) this.#onError(error);
    }
  }
}
