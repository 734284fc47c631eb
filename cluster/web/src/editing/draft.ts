// Turns edits by position into deltas by id (delta.ts). `Document.change` creates one Draft for each edit, undo or redo. The draft
// collects the deltas to save, the acts that undo needs (history.ts), and the trace: the splices that the watchers get. A Run is a
// range of consecutive ids, and a "place" is the position of an id in the replica's tree (replica.ts).
//
// The replica stores consecutive ids as a piece. A piece's `shown` is what is visible there, and it has a `block` once
// it has a position in the document. A move makes a new place, whose `moved` is the element's piece. That piece lists
// such places in `moves`. `replica.placeOf` returns the place at which an element shows, and `replica.behind` the parent
// and side for an insertion.

import type { Json } from "../codec.js";
import { type Delta, type Id, idAfter, rootId, type Run } from "./delta.js";
import { jsonOf, type Replica, type Trace } from "./replica.js";
import { countPoints } from "./unicode.js";

/** Generates the ids of a page's insertions: `writer`, and a counter of which `last` is used. `seed` proves the right to use `writer`. */
export interface IdSource {
  readonly seed: string;
  readonly writer: string;
  last: number;
}

/** Uses up consecutive ids. */
function take(idSource: IdSource, length: number): Run {
  const first = `${idSource.writer}.${idSource.last + 1}`;
  idSource.last += length;
  return [first, length];
}

/**
 * Returns a delta that shows nothing, and depends on some ids: it attaches a deleted place to each. Silos apply a change that includes
 * this delta only if they have all of those ids.
 */
export function buildingOn(ids: Id[], idSource: IdSource): Delta {
  const run = take(idSource, ids.length);
  return { places: ids.map((id, i) => [idAfter(run[0], i), 1, id, false]), contents: [], moves: [], deleted: [run] };
}

/** The record of one operation of an edit, which undo needs to revert it. */
export type Act = { kind: "insert"; run: Run } | { kind: "remove"; run: Run; value: Json; place: Id } | { kind: "move"; from: Id; to: Id };

/** One change that is being made. Each of its edits is in the replica at once. */
export class Draft {
  readonly deltas: Partial<Delta>[] = [];
  readonly acts: Act[] = [];
  readonly trace: Trace = [];
  readonly #idSource: IdSource;

  constructor(
    readonly replica: Replica,
    idSource: IdSource,
  ) {
    this.#idSource = idSource;
  }

  /** Returns the id of the visible character or element before a position. */
  before(position: number): Id {
    return position === 0 ? rootId : this.replica.idAt(position - 1);
  }

  /** `values` are strings of a text, or elements. */
  splice(at: number, remove: number, values: Json[]): void {
    for (const run of this.replica.runsAt(at, at + remove)) this.remove(run);
    let last = this.before(at);
    for (const value of values) {
      const [first, length] = this.insert(last, value);
      last = idAfter(first, length - 1);
    }
  }

  /** Inserts a string or one element directly behind an id, and returns the new ids. */
  insert(behind: Id, value: Json): Run {
    const run = take(this.#idSource, this.replica.isText ? countPoints(value as string) : 1);
    this.acts.push({ kind: "insert", run });
    this.#apply({ places: [[...run, ...this.replica.behind(behind)]], contents: [[run[0], value]] });
    return run;
  }

  /**
   * Removes those characters or elements of a run that still show. The id of a place that an element was moved to stands for that
   * element.
   */
  remove(run: Run): void {
    const deleted: Run[] = [];
    for (const piece of this.replica.pieces(...run).map((place) => place.moved ?? place)) {
      const place = this.replica.placeOf(piece);
      if (place.shown === undefined) continue;
      this.acts.push({ kind: "remove", run: [piece.id, piece.length], value: jsonOf(place.shown), place: place.lastId });
      // Delete the element's own id, and each place that it was moved to.
      for (const { id, length, block } of [piece, ...(piece.moves ?? [])]) if (block) deleted.push([id, length]);
    }
    if (deleted.length > 0) this.#apply({ deleted });
  }

  /** Returns the element's new place. */
  move(element: Id, behind: Id): Id {
    const piece = this.replica.piece(element);
    // An element shows at the greatest place that it was moved to. So delete the earlier ones, whose ids may be greater.
    const deleted = (piece.moves ?? []).filter(({ block }) => block).map(({ id }): Run => [id, 1]);
    const [to] = take(this.#idSource, 1);
    this.acts.push({ kind: "move", from: this.replica.placeOf(piece).id, to });
    this.#apply({ places: [[to, 1, ...this.replica.behind(behind)]], moves: [[to, element]], deleted });
    return to;
  }

  #apply(delta: Partial<Delta>): void {
    this.deltas.push(delta);
    this.replica.join(delta, this.trace);
  }
}
