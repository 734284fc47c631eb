import { type Id, idAfter, parseId, type Run } from "./delta.js";
import type { Act, Draft } from "./draft.js";
import type { Piece } from "./order.js";
import { unitsOf } from "./unicode.js";

const mostSteps = 1000;
/** For how many consecutive ids the history keeps one list of what it has restored. */
const shelfLength = 256;

/** Characters or an element that undo has brought back under new ids. */
interface Restored {
  counter: number;
  length: number;
  as: Id;
}

/** Takes back the edits of one page, and leaves those of others. */
export class History {
  readonly steps: Record<"undo" | "redo", Act[][]> = { undo: [], redo: [] };
  /** By the shelves of the old ids. Earlier steps mean the new ids too. */
  readonly #restored = new Map<string, Restored[]>();
  /** The places that undo has brought elements back to, by the places that they stand for. */
  readonly #places = new Map<Id, Id>();
  #mayMerge = false;

  record(acts: Act[], merge: boolean): void {
    if (acts.length === 0) return;
    const { undo, redo } = this.steps;
    if (!merge || !this.#mayMerge) undo.push([]);
    for (const act of acts) undo.at(-1)?.push(act);
    if (undo.length > mostSteps) undo.shift();
    redo.length = 0;
    this.#mayMerge = true;
  }

  /** Reverts the last step of which something is left. */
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
    const inserted = step.flatMap((act) => (act.kind === "insert" ? this.#incarnations(act.run) : []));
    const removals = step.filter((act) => act.kind === "remove");
    for (const run of [...inserted, ...removals.map(({ run }) => run)]) replica.pieces(...run); // No piece is cut after this.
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
      const isChained = piece.parent === idAfter(piece.id, -1) && !piece.isLeft;
      if (passage && previous === last && isChained && piece.parent === last.lastId) passage.text += text;
      else passages.push({ first: piece.id, behind: previous.lastId, text });
      last = piece;
    }
    for (const run of inserted) draft.remove(run);
    for (const { first, behind, text } of passages) this.#remember(first, draft.insert(behind, text));
  }

  #revertAct(draft: Draft, act: Act): void {
    const { replica } = draft;
    if (act.kind === "insert") {
      for (const run of this.#incarnations(act.run)) draft.remove(run);
    } else if (act.kind === "remove") {
      const wasRefused = replica.pieces(...act.run).some(({ isDeleted }) => !isDeleted);
      if (wasRefused || !replica.piece(act.place).block) return;
      const run = draft.insert(act.place, act.value);
      this.#remember(act.run[0], run);
      this.#places.set(act.place, run[0]);
    } else {
      let to = act.to;
      while (this.#places.has(to)) to = this.#places.get(to) as Id;
      const { shown } = replica.piece(to); // It is empty if somebody has moved the element on.
      if (typeof shown === "object" && replica.piece(act.from).block) this.#places.set(act.from, draft.move(shown.id, act.from));
    }
  }

  #remember(old: Id, [first, size]: Run): void {
    for (const { shelf, counter, length, offset } of shelvesOf([old, size])) {
      if (!this.#restored.has(shelf)) this.#restored.set(shelf, []);
      this.#restored.get(shelf)?.push({ counter, length, as: idAfter(first, offset) });
    }
  }

  /** Returns a run, and all that has been restored of it. */
  #incarnations(run: Run): Run[] {
    const all = [run];
    for (const next of all) {
      for (const part of shelvesOf(next)) {
        for (const { counter, length, as } of this.#restored.get(part.shelf) ?? []) {
          const [from, to] = [Math.max(part.counter, counter), Math.min(part.counter + part.length, counter + length)];
          if (from < to) all.push([idAfter(as, from - counter), to - from]);
        }
      }
    }
    return all;
  }
}

/** Cuts a run where shelves end. */
function* shelvesOf([id, size]: Run) {
  const [writer, first] = parseId(id);
  for (let counter = first, length; counter < first + size; counter += length) {
    length = Math.min(first + size - counter, shelfLength - (counter % shelfLength));
    yield { shelf: `${writer}.${Math.floor(counter / shelfLength)}`, counter, length, offset: counter - first };
  }
}
