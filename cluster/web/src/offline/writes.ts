import type { Layer } from "../optimistic.js";
import type { CallOptions } from "../retry.js";
import type { Change, Source } from "../store.js";

/** What a write does to one variable. */
export interface Edit extends Layer {
  id: string;
  source: Source;
  /** It may have been made on a value that the node's copy lacks. */
  isAhead: boolean;
}

export interface Write {
  edits: Edit[];
  options: CallOptions;
  /** "repeated": its first host has ended. */
  state: "queued" | "sent" | "repeated";
  resolve: (result: null) => void;
  reject: (error: unknown) => void;
}

/** Says whether a change only undoes what the copy has on which it is made. That holds for removals and flags. */
export function undoes(change: Change): boolean {
  return change.remove !== undefined || change.delete !== undefined || typeof change.set === "boolean";
}

/** Returns the writes that remove an element which is neither known nor added by an earlier edit. It adds to `known`. */
export function missingTheirElements(edits: ReadonlyMap<Edit, Write>, known: Set<string>): Write[] {
  const missing = new Set<Write>();
  for (const [{ patch, isAhead }, write] of edits) {
    for (const [identity, element] of patch) {
      if (element !== undefined) known.add(identity);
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

  /** Says whether the write was there. */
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
