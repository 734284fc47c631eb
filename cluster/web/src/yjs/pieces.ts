// How YjsProvider (index.ts) stores a document in a set, and when it merges elements. A document is the sum of its "pieces". Each is
// an element of the set: 12 random bytes and an update of Yjs, in base64. To "purge" an update is to drop its deleted content.
//
// A piece is only removed by the write that adds a new one which contains it, and no element is added twice. So whoever merges
// at the same time, and whichever of those writes are refused or lost, each edit stays in some piece. A map would make removals
// smaller, but it keeps its removed keys.
import * as Y from "yjs";

import { bytes } from "../codec.js";

const nameBytes = 12;

/** A merge is due when there are this many small pieces. */
const mergeThreshold = 32;

/** Bounds the updates in one merge. The time of Y.mergeUpdates grows with the square of their number. */
const maxUpdates = 256;

/** Estimates the bytes that an update adds to a write, before base64. */
const sizeOf = (update: Uint8Array) => update.length + 4 * nameBytes;

export function newPiece(update: Uint8Array): string {
  return [crypto.getRandomValues(new Uint8Array(nameBytes)), update].map((part) => bytes.encode(part) as string).join("");
}

/** Decodes a piece. It throws if the element is not a valid piece, so that no update is partly applied. */
export function updateOf(piece: string): Uint8Array {
  const update = bytes.decode(piece).slice(nameBytes);
  Y.decodeUpdate(update);
  return update;
}

/** Returns the leading updates that fit into `maxBytes`, and always at least the first one. */
export function fitting(updates: Uint8Array[], maxBytes: number): Uint8Array[] {
  let sum = 0;
  return updates.slice(0, maxUpdates).filter((update, i) => (sum += sizeOf(update)) <= maxBytes || i === 0);
}

/** Drops trailing updates that are far larger than all earlier ones together. So a piece is rewritten only if it grows by at least half. */
function worthMerging(ascending: Uint8Array[]): Uint8Array[] {
  let sum = 0;
  let count = 0;
  for (const [i, update] of ascending.entries()) {
    if (sizeOf(update) <= 2 * sum) count = i + 1;
    sum += sizeOf(update);
  }
  return ascending.slice(0, count);
}

/** The pieces of one document, as the variable has shown them last. */
export class Pieces {
  readonly all = new Map<string, Uint8Array>();
  readonly #doc: Y.Doc;
  readonly #ranges = new WeakMap<Uint8Array, ReturnType<typeof Y.parseUpdateMeta>>();

  constructor(doc: Y.Doc) {
    this.#doc = doc;
  }

  /** Returns what the document has and the pieces lack. */
  lacking(): Uint8Array[] {
    const missing: Uint8Array[] = [];
    const sum = this.#sum();
    sum.on("update", (update, origin) => origin === this && missing.push(update));
    Y.applyUpdate(sum, Y.encodeStateAsUpdate(this.#doc, Y.encodeStateVector(sum)), this);
    return missing;
  }

  /** Returns a merge if one is due. Its write carries the old pieces and the new one, so large pieces stay as they are. */
  merge(maxBytes: number): { add: string[]; remove: string[] } | undefined {
    const small = this.#mergeable(maxBytes / 4);
    if (small.length < mergeThreshold) return undefined;
    const ascending = small.sort(([, a], [, b]) => a.length - b.length).map(([, update]) => update);
    const some = worthMerging(fitting(ascending, maxBytes / 2));
    if (some.length === 0) return undefined;
    const merged = Y.mergeUpdates(some);
    const isThorough = some.length === small.length || sizeOf(merged) > maxBytes / 4;
    return { add: [newPiece(isThorough ? this.#purged(merged) : merged)], remove: small.slice(0, some.length).map(([piece]) => piece) };
  }

  /**
   * Returns the pieces that may be merged. It excludes large pieces and the earlier updates of their writers, because a merge with those
   * could never be purged.
   */
  #mergeable(largest: number): [string, Uint8Array][] {
    const ends = [...this.all.values()].filter((update) => sizeOf(update) > largest).map((update) => this.#rangeOf(update).to);
    const isEarlier = (update: Uint8Array) =>
      ends.some((end) => [...this.#rangeOf(update).from].some(([writer, clock]) => clock < (end.get(writer) ?? 0)));
    return [...this.all].filter(([, update]) => sizeOf(update) <= largest && !isEarlier(update));
  }

  #rangeOf(update: Uint8Array): ReturnType<typeof Y.parseUpdateMeta> {
    const range = this.#ranges.get(update) ?? Y.parseUpdateMeta(update);
    this.#ranges.set(update, range);
    return range;
  }

  /** Drops deleted content. Only a whole document can do that, so it returns all that each writer has made from this update on. */
  #purged(update: Uint8Array): Uint8Array {
    const sum = this.#sum();
    const from = new Map([...Y.decodeStateVector(Y.encodeStateVector(sum)), ...Y.parseUpdateMeta(update).from]);
    const purged = Y.encodeStateAsUpdate(sum, Y.encodeStateVector(from));
    return purged.length < update.length ? purged : update;
  }

  /**
   * Builds a document from all pieces. The application's document is unsuitable: it keeps deleted content for undo, and has edits that were
   * refused.
   */
  #sum(): Y.Doc {
    const sum = new Y.Doc({ gc: this.#doc.gc, gcFilter: this.#doc.gcFilter });
    sum.transact(() => this.all.forEach((update) => Y.applyUpdate(sum, update)));
    return sum;
  }
}
