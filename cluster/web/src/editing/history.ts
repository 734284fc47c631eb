// Undo and redo of one open text or list (document.ts). A step is a list of the acts that a Draft (draft.ts) has recorded. To revert a
// step is to make a new change with the opposite acts, which becomes a step of the other stack.
//
// A deleted id never shows again, so undoing a removal inserts the content under new ids. Older steps still name the old ids, and
// `#restored` and `#places` lead from those to the new ones. A Run is a range of consecutive ids. replica.ts explains places and
// pieces.
//
// `replica.pieces(...run)` returns pieces with exactly those ids, and cuts larger ones for that. A piece has a `block`
// if it has a position in the document. It lacks one if its insertion was refused. `draft.remove` skips what no longer
// shows, so a revert leaves the edits of others alone.

import { type Id, idAfter, parseId, type Run } from "./delta.js";
import type { Act, Draft } from "./draft.js";
import type { Piece } from "./order.js";
import { unitsOf } from "./unicode.js";

const maxSteps = 1000;
/** `#restored` has one list, a bucket, for this many consecutive ids of a writer. */
const bucketLength = 256;

/** Characters or an element that undo has brought back: `length` old ids from `counter` on now have the ids from `as` on. */
interface Restored {
  counter: number;
  length: number;
  as: Id;
}

/** The undo history of one page. It reverts that page's edits, and leaves those of other users. */
export class History {
  readonly steps: Record<"undo" | "redo", Act[][]> = { undo: [], redo: [] };
  /** What undo has brought back, by the buckets of the old ids. An earlier step that names an old id applies to the new one too. */
  readonly #restored = new Map<string, Restored[]>();
  /** For each place that undo has brought an element back to, the new place that stands for it. */
  readonly #places = new Map<Id, Id>();
  #mayMerge = false;

  /** Adds the acts of an edit as a new step, or with `merge` to the last step. */
  record(acts: Act[], merge: boolean): void {
    if (acts.length === 0) return;
    const { undo, redo } = this.steps;
    if (!merge || !this.#mayMerge) undo.push([]);
    for (const act of acts) undo.at(-1)?.push(act);
    if (undo.length > maxSteps) undo.shift();
    redo.length = 0;
    this.#mayMerge = true;
  }

  /** Reverts the last step that still has an effect. It drops the steps after that one. */
  revert(draft: Draft, way: "undo" | "redo"): void {
    this.#mayMerge = false;
    while (draft.acts.length === 0) {
      const step = this.steps[way].pop();
      if (!step) return;
      if (draft.replica.isText) this.#revertText(draft, step);
      else for (const act of step.reverse()) this.#revertAct(draft, act);
    }
    this.steps[way === "undo" ? "redo" : "undo"].push(draft.acts);
  }

  /** Does what Go's `crdt.History` does: passages come back in the order of their ids, each directly before its old place. */
  #revertText(draft: Draft, step: Act[]): void {
    const { replica } = draft;
    const inserted = step.flatMap((act) => (act.kind === "insert" ? this.#withRestored(act.run) : []));
    const removals = step.filter((act) => act.kind === "remove");
    for (const run of [...inserted, ...removals.map(({ run }) => run)]) replica.pieces(...run); // No piece is cut after this.
    // `gone` gets the pieces to bring back, with their characters. It skips a removal that was refused, and characters
    // that this same step had inserted.
    const own = new Set(inserted.flatMap((run) => replica.pieces(...run)));
    const gone = new Map<Piece, string>();
    for (const { run, value } of removals) {
      let rest = value as string;
      for (const piece of replica.pieces(...run)) {
        const units = unitsOf(rest, piece.length);
        if (piece.isDeleted && piece.block && !own.has(piece)) gone.set(piece, rest.slice(0, units));
        rest = rest.slice(units);
      }
    }
    const passages: { first: Id; behind: Id; text: string }[] = [];
    let last: Piece | undefined;
    for (const [piece, text] of [...gone].sort(([a], [b]) => (a.precedes(b) ? -1 : 1))) {
      const [previous, passage] = [replica.order.previous(piece), passages.at(-1)];
      // Pieces come back as one passage if they are neighbours in the text, and each continues the ids of the one
      // before.
      const isChained = piece.parent === idAfter(piece.id, -1) && !piece.isLeft;
      if (passage && previous === last && isChained && piece.parent === last.lastId) passage.text += text;
      else passages.push({ first: piece.id, behind: previous.lastId, text });
      last = piece;
    }
    for (const run of inserted) draft.remove(run);
    for (const { first, behind, text } of passages) this.#remember(first, draft.insert(behind, text));
  }

  /** Reverts one act on a list. */
  #revertAct(draft: Draft, act: Act): void {
    const { replica } = draft;
    if (act.kind === "insert") {
      for (const run of this.#withRestored(act.run)) draft.remove(run);
    } else if (act.kind === "remove") {
      const wasRefused = replica.pieces(...act.run).some(({ isDeleted }) => !isDeleted);
      if (wasRefused || !replica.piece(act.place).block) return;
      const run = draft.insert(act.place, act.value);
      this.#remember(act.run[0], run);
      this.#places.set(act.place, run[0]);
    } else {
      let to = act.to;
      // Undo may have taken the element from this place and put it back since, which made a new place.
      while (this.#places.has(to)) to = this.#places.get(to) as Id;
      const { shown } = replica.piece(to); // It is empty if somebody has moved the element on.
      if (typeof shown === "object" && replica.piece(act.from).block) this.#places.set(act.from, draft.move(shown.id, act.from));
    }
  }

  #remember(old: Id, [first, size]: Run): void {
    for (const { bucket, counter, length, offset } of bucketsOf([old, size])) {
      if (!this.#restored.has(bucket)) this.#restored.set(bucket, []);
      this.#restored.get(bucket)?.push({ counter, length, as: idAfter(first, offset) });
    }
  }

  /** Returns a run, and all runs under which its ids have been restored, also repeatedly. */
  #withRestored(run: Run): Run[] {
    const all = [run];
    for (const next of all) {
      for (const part of bucketsOf(next)) {
        for (const { counter, length, as } of this.#restored.get(part.bucket) ?? []) {
          const [from, to] = [Math.max(part.counter, counter), Math.min(part.counter + part.length, counter + length)];
          if (from < to) all.push([idAfter(as, from - counter), to - from]);
        }
      }
    }
    return all;
  }
}

/** Cuts a run where buckets end. */
function* bucketsOf([id, size]: Run) {
  const [writer, first] = parseId(id);
  for (let counter = first, length; counter < first + size; counter += length) {
    length = Math.min(first + size - counter, bucketLength - (counter % bucketLength));
    yield { bucket: `${writer}.${Math.floor(counter / bucketLength)}`, counter, length, offset: counter - first };
  }
}
