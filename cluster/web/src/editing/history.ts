import { type Id, idAfter, parseId, type Run } from "./delta.js";
import type { Act, Draft } from "./draft.js";

const mostSteps = 1000;

/** Characters or an element that undo has brought back under new ids. */
interface Restored {
  counter: number;
  length: number;
  as: Id;
}

/** Takes back the edits of one page, and leaves those of others. */
export class History {
  readonly steps: Record<"undo" | "redo", Act[][]> = { undo: [], redo: [] };
  /** By the writers of the old ids. Earlier steps mean the new ids too. */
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
      for (const act of step.reverse()) this.#revertAct(draft, act);
    }
    this.steps[way === "undo" ? "redo" : "undo"].push(draft.acts);
  }

  #revertAct(draft: Draft, act: Act): void {
    const { replica } = draft;
    if (act.kind === "insert") {
      for (const run of this.#incarnations(act.run)) draft.remove(run);
    } else if (act.kind === "remove") {
      const wasRefused = replica.pieces(...act.run).some(({ isDeleted }) => !isDeleted);
      if (wasRefused || !replica.piece(act.place).block) return;
      const [as, length] = draft.insert(act.place, act.value);
      const [writer, counter] = parseId(act.run[0]);
      if (!this.#restored.has(writer)) this.#restored.set(writer, []);
      this.#restored.get(writer)?.push({ counter, length, as });
      if (!replica.isText) this.#places.set(act.place, as);
    } else {
      let to = act.to;
      while (this.#places.has(to)) to = this.#places.get(to) as Id;
      const { shown } = replica.piece(to); // It is empty if somebody has moved the element on.
      if (typeof shown === "object" && replica.piece(act.from).block) this.#places.set(act.from, draft.move(shown.id, act.from));
    }
  }

  /** Returns a run, and all that has been restored of it. */
  #incarnations(run: Run): Run[] {
    const all = [run];
    for (const [id, size] of all) {
      const [writer, first] = parseId(id);
      for (const { counter, length, as } of this.#restored.get(writer) ?? []) {
        const [from, to] = [Math.max(first, counter), Math.min(first + size, counter + length)];
        if (from < to) all.push([idAfter(as, from - counter), to - from]);
      }
    }
    return all;
  }
}
