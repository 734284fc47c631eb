// The queue of writes of a Tab (tab.ts). A write stays here until the "host", the worker that runs the edge node, has answered it.
// Meanwhile its edits show as layers (../optimistic.ts) on top of the values that the tab watches.

import type { Layer } from "../optimistic.js";
import type { CallOptions } from "../retry.js";
import type { Change, Source } from "../store.js";

/**
 * What a write does to one variable, which `id` identifies. Its `patch` maps the identity of each element that it adds
 * to that element, and of each that it removes to undefined.
 */
export interface Edit extends Layer {
  id: string;
  source: Source;
  /** The edit may have been made on a value that the node's copy lacks. The node must catch up with the silos first. */
  isAhead: boolean;
}

/** One change, or a group. A write without edits marks the position of a flush in the queue. */
export interface Write {
  edits: Edit[];
  options: CallOptions;
  /** "repeated": the host that it was sent to has ended, and the next host gets it again. */
  state: "queued" | "sent" | "repeated";
  resolve: (result: null) => void;
  reject: (error: unknown) => void;
}

/**
 * Reports whether a change affects only what the copy already has, and so would miss something in an older copy. That is so for removals,
 * updates of fields, and flags.
 */
export function undoes(change: Change): boolean {
  return (change.remove ?? change.delete ?? change.update) !== undefined || typeof change.set === "boolean";
}

/** Returns the writes that remove or update an element which is neither known nor added by an earlier edit. It adds to `known`. */
export function missingTheirElements(edits: ReadonlyMap<Edit, Write>, known: Set<string>): Write[] {
  const missing = new Set<Write>();
  for (const [{ change, patch, isAhead }, write] of edits) {
    for (const [identity, element] of patch) {
      if (element !== undefined && !change.update) known.add(identity);
      else if (isAhead && !known.has(identity)) missing.add(write);
    }
  }
  return [...missing];
}

/** The writes of a tab that no host has confirmed, in their order. */
export class Writes {
  readonly #all = new Set<Write>();
  readonly #byVariable = new Map<string, Map<Edit, Write>>();
  /** How many of them change something. */
  unsaved = 0;

  get first(): Write | undefined {
    return this.#all.values().next().value;
  }

  /** Returns the edits of one variable in their order, each with its write. */
  of(id: string): ReadonlyMap<Edit, Write> {
    return this.#byVariable.get(id) ?? new Map<Edit, Write>();
  }

  add(write: Write): void {
    this.#all.add(write);
    if (write.edits.length > 0) this.unsaved++;
    for (const edit of write.edits) {
      const edits = this.#byVariable.get(edit.id) ?? new Map<Edit, Write>();
      this.#byVariable.set(edit.id, edits.set(edit, write));
    }
  }

  /** Reports whether the write was there. */
  remove(write: Write): boolean {
    if (!this.#all.delete(write)) return false;
    if (write.edits.length > 0) this.unsaved--;
    for (const edit of write.edits) {
      const edits = this.#byVariable.get(edit.id);
      edits?.delete(edit);
      if (edits?.size === 0) this.#byVariable.delete(edit.id);
    }
    return true;
  }

  takeAll(): Write[] {
    const all = [...this.#all];
    for (const write of all) this.remove(write);
    return all;
  }
}
