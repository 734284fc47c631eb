// The CRDT of an open text or list. The Document (document.ts) joins received deltas into it, and a Draft (draft.ts) local edits.
//
// Each code point or element has an id (delta.ts). Its "place" is its parent and side in a tree. Consecutive ids are stored as one
// Piece (order.ts), which is cut when a delta names a part of it. A piece enters the Order, the flat sequence that gives positions,
// once all its ancestors have arrived. To move an element is to make a new place that points to it.
//
// A piece has `length` ids of one `writer` from `counter` on. Each is the right child of the one before. Only the first
// has left children (`lefts`), and only the last has other right children (`rights`). Its other fields fill as deltas
// arrive:
//
//  - `parent` and `isLeft` are its place. `parent` is undefined until that has arrived.
//  - `block` is set once the piece is in the order.
//  - `content` is its characters or its element. A deletion drops the content permanently, and the piece stays in the tree.
//  - `moved` is set in a place that an element was moved to, and is that element's piece. `moves` there lists such places.
//  - `shown` is what is visible at the piece. Only `Order.show` sets it, because the order sums up the visible lengths.
//
// Ids count code points, and positions count UTF-16 units.

import type { Json } from "../codec.js";
import type { Splice } from "../sequences.js";
import { type Delta, type Id, idAfter, merged, parseId, type Run } from "./delta.js";
import { type Content, Order, Piece, widthOf } from "./order.js";
import { countPoints, unitsOf } from "./unicode.js";

/** How the visible value has changed: splices, to be made one after another. `end` is the position behind what a splice inserts. */
export type Trace = (Splice<Content[]> & { end: number })[];

/** Bounds the code points that finding a position in a piece has to count. */
const longestPiece = 512;

/**
 * A page's copy of a text or a list: Fugue (Weidner and Kleppmann, "The Art of the Fugue", 2023), by the rules of package crdt.
 *
 * Ids form a tree. The order is left children, the id, right children, and siblings are sorted by their ids. The place, the content and
 * the deletion of an id may arrive in any order, and more than once. Trees are deep, so nothing recurses. It does no I/O.
 */
export class Replica {
  readonly order = new Order();
  /** The pieces of each writer, by their counters. */
  readonly #writers = new Map([[this.order.root.writer, [this.order.root]]]);
  /** The pieces that the current join has changed. */
  readonly #touched = new Set<Piece>();
  /** A writer has used an id twice. Only a new whole state shows how the silos have resolved the conflict. */
  isContradicted = false;

  constructor(readonly isText: boolean) {}

  /** Merges a delta, and appends the visible changes to `trace`. It first updates the tree, and then what the touched pieces show. */
  join({ places = [], contents = [], moves = [], deleted = [] }: Partial<Delta>, trace?: Trace): void {
    for (const place of places) this.#place(...place);
    for (const run of deleted) this.#delete(run);
    for (const [id, value] of contents) {
      if (this.isText) this.#fillText(id, value as string);
      else this.#fill(this.piece(id), { id, json: value });
    }
    for (const [place, element] of moves) this.#move(this.piece(place), this.piece(element));
    for (const piece of new Set(Array.from(this.#touched, (place) => place.moved ?? place))) this.#refresh(piece, trace);
    for (const piece of this.#touched) this.#mergeBack(piece);
    this.#touched.clear();
  }

  /** Returns pieces that have exactly these ids. It creates empty ones for unknown ids. They are valid until the next join. */
  pieces(first: Id, length: number): Piece[] {
    const [writer, from] = parseId(first);
    const end = from + length;
    const all = this.#piecesOf(writer);
    this.#cut(all, end);
    const found = [];
    for (let counter = from, index = this.#cut(all, from); counter < end; index++) {
      let piece = all[index];
      if (piece?.counter !== counter) {
        piece = new Piece(writer, counter, Math.min(end, piece?.counter ?? end) - counter);
        all.splice(index, 0, piece);
      }
      found.push(piece);
      counter = piece.end;
    }
    return found;
  }

  piece(id: Id): Piece {
    return this.pieces(id, 1)[0] as Piece;
  }

  /** Returns where an element shows: at the place with the greatest id that it was moved to, or else at its own. */
  placeOf(element: Piece): Piece {
    const places = element.moves?.filter(({ block, isDeleted }) => block && !isDeleted) ?? [];
    return places.reduce((a, b) => (a.precedes(b) ? b : a), places[0] ?? element);
  }

  /**
   * Returns the place for an insertion right behind an id. That is Fugue's rule: a right child of the id if it has none
   * yet, and otherwise a left child of the id that follows it.
   */
  behind(id: Id): [parent: Id, isLeft: boolean] {
    const [child] = this.#edge(id, false).rights;
    return child ? [outermost(child, "lefts").id, true] : [id, false];
  }

  /** Returns the id that shows at a position. */
  idAt(position: number): Id {
    const [{ id, shown }, offset] = this.order.find(position);
    return typeof shown === "string" ? idAfter(id, countPoints(shown.slice(0, offset + 1)) - 1) : id;
  }

  /** Returns the ids that show between two positions. */
  runsAt(from: number, to: number): Run[] {
    const runs: Run[] = [];
    for (let at = from; at < to;) {
      const [{ shown }, offset] = this.order.find(at);
      const width = Math.min(widthOf(shown) - offset, to - at);
      runs.push([this.idAt(at), typeof shown === "string" ? countPoints(shown.slice(offset, offset + width)) : 1]);
      at += width;
    }
    return runs;
  }

  /** Returns the position before or behind an id, if that has arrived. */
  positionOf(id: Id, isBefore: boolean): number | undefined {
    const [writer, counter] = parseId(id);
    const all = this.#writers.get(writer) ?? [];
    const piece = all[search(all, counter)];
    if (!piece?.block || piece.counter > counter) return undefined;
    const points = counter - piece.counter + (isBefore ? 0 : 1);
    return this.order.positionOf(piece) + (typeof piece.shown === "string" ? unitsOf(piece.shown, points) : points * widthOf(piece.shown));
  }

  /** Reports whether joining a delta would add nothing. */
  has({ places, deleted }: Delta): boolean {
    const isKnown = (piece: Piece) => piece.parent !== undefined && (piece.isDeleted || (piece.content ?? piece.moved) !== undefined);
    const hasPlaces = places.every(([id, length]) => this.pieces(id, length).every(isKnown));
    return hasPlaces && deleted.every((run) => this.pieces(...run).every(({ isDeleted }) => isDeleted));
  }

  /** Reports whether all ids that a delta inserts beside, moves or deletes are in the order. */
  supports({ places, moves, deleted }: Delta): boolean {
    const needed = [...places.map(([, , parent]) => parent), ...moves.map(([, element]) => element)];
    const hasNeeded = needed.every((id) => this.positionOf(id, true) !== undefined);
    return hasNeeded && deleted.every((run) => this.pieces(...run).every(({ block }) => block));
  }

  /** Returns the whole state as one delta. */
  state(): Delta {
    const state = merged([]);
    for (const { id, length, parent, isLeft, content, moved, isDeleted } of [...this.#writers.values()].flat()) {
      if (parent !== undefined) state.places.push([id, length, parent, isLeft]);
      if (isDeleted) state.deleted.push([id, length]);
      else if (moved) state.moves.push([id, moved.id]);
      else if (content !== undefined) state.contents.push([id, jsonOf(content)]);
    }
    return state;
  }

  /** Returns the splices that lead to any other state. They are based on ids, so an editor's caret stays at its character. */
  splicesTo(next: Replica): Trace {
    // Cut both replicas at each other's boundaries, so that pieces can be compared by their first ids. A piece stays if
    // the next state shows it too, unchanged and behind the last piece that has stayed. All others are removed or
    // inserted.
    for (const { id, length } of this.order.shown()) next.pieces(id, length);
    for (const { id, length } of next.order.shown()) this.pieces(id, length);
    const coming = next.order.shown();
    const indexes = new Map(coming.map(({ id }, index) => [id, index]));
    const trace: Trace = [];
    let [at, done] = [0, 0];
    const insertUpTo = (index: number) => {
      for (const { shown } of coming.slice(done, index)) {
        record(trace, at, 0, shown);
        at += widthOf(shown);
      }
      done = index + 1;
    };
    for (const { id, shown } of this.order.shown()) {
      const index = indexes.get(id) ?? -1;
      if (index >= done && isSame(shown, coming[index]?.shown)) {
        insertUpTo(index);
        at += widthOf(shown);
      } else {
        record(trace, at, widthOf(shown), undefined);
      }
    }
    insertUpTo(coming.length);
    return trace;
  }

  #piecesOf(writer: string): Piece[] {
    const all = this.#writers.get(writer) ?? [];
    this.#writers.set(writer, all);
    return all;
  }

  /** Splits the piece that spans a counter, so that a piece begins there. It returns the index of the first piece from that counter on. */
  #cut(all: Piece[], counter: number): number {
    const index = search(all, counter);
    const head = all[index];
    if (!head || head.counter >= counter) return index;
    const tail = new Piece(head.writer, counter, head.end - counter);
    all.splice(index + 1, 0, tail);
    head.length -= tail.length;
    tail.isDeleted = head.isDeleted;
    tail.rights = head.rights;
    // The tail becomes the head's only right child, but only if the place of these ids has arrived.
    tail.parent = head.parent && head.lastId;
    head.rights = head.parent ? [tail] : [];
    [head.content, tail.content] = halves(head.content, head.length);
    if (head.block) {
      const [first, second] = halves(head.shown, head.length);
      this.order.insert(tail, head, "after");
      this.order.show(head, first);
      this.order.show(tail, second);
    }
    if (this.#touched.has(head)) this.#touched.add(tail);
    return index + 1;
  }

  /** Undoes a cut, so that a line of typing is one piece. */
  #mergeBack(tail: Piece): void {
    const all = this.#piecesOf(tail.writer);
    const index = search(all, tail.counter);
    const head = all[index - 1];
    if (typeof head?.shown !== "string" || typeof tail.shown !== "string" || head.length + tail.length > longestPiece) return;
    // The ids must be consecutive, and no other child may lie between the two pieces.
    if (head.end !== tail.counter || head.rights.length !== 1 || head.rights[0] !== tail || tail.lefts.length > 0) return;
    head.length += tail.length;
    head.rights = tail.rights;
    head.content = head.shown + tail.shown;
    this.order.show(head, head.content);
    this.order.remove(tail);
    all.splice(index, 1);
  }

  /** Returns the piece that begins with an id, or that ends with it. It cuts a piece if it must. */
  #edge(id: Id, begins: boolean): Piece {
    const [writer, counter] = parseId(id);
    const all = this.#piecesOf(writer);
    this.#cut(all, begins ? counter : counter + 1);
    const piece = all[search(all, counter)];
    return piece && piece.counter <= counter ? piece : this.piece(id);
  }

  #place(first: Id, length: number, parent: Id, isLeft: boolean): void {
    // A left child hangs at the first id of a piece, and a right child at the last.
    this.#edge(parent, isLeft); // Cut at the parent now, so that the loop cuts none of the pieces that it goes through.
    for (const piece of this.pieces(first, length)) {
      this.#touched.add(piece);
      if (piece.parent === undefined) this.#adopt(this.#edge(parent, isLeft), Object.assign(piece, { parent, isLeft }));
      else if (piece.parent !== parent || piece.isLeft !== isLeft) this.isContradicted = true;
      [parent, isLeft] = [piece.lastId, false];
    }
  }

  /** Links a child among its siblings, and puts it into the order if its parent is there. */
  #adopt(parent: Piece, child: Piece): void {
    const siblings = child.isLeft ? parent.lefts : parent.rights;
    const index = siblings.findLastIndex((sibling) => sibling.precedes(child)) + 1;
    const [before, after] = [siblings[index - 1], siblings[index]];
    siblings.splice(index, 0, child);
    if (!parent.block) return;
    // The child goes before the subtree of its next sibling. A last left child goes before the parent, and a last right
    // child behind the subtree of the sibling before it, or behind the parent.
    if (after) this.#enter(child, outermost(after, "lefts"), "before");
    else if (child.isLeft) this.#enter(child, parent, "before");
    else this.#enter(child, before ? outermost(before, "rights") : parent, "after");
  }

  /** Puts a piece into the order, with all its descendants that have arrived before it. */
  #enter(top: Piece, neighbor: Piece, side: "before" | "after"): void {
    this.order.insert(top, neighbor, side);
    const entered = [top];
    for (const piece of entered) {
      this.#touched.add(piece);
      // Each child is put directly beside the piece, so the right children must come in reverse.
      for (const child of [...piece.lefts, ...piece.rights.toReversed()]) {
        this.order.insert(child, piece, child.isLeft ? "before" : "after");
        entered.push(child);
      }
    }
  }

  #delete(run: Run): void {
    for (const piece of this.pieces(...run)) {
      piece.isDeleted = true;
      piece.content = undefined;
      this.#touched.add(piece);
    }
  }

  #fillText(first: Id, text: string): void {
    const length = countPoints(text);
    for (let done = 0; done < length; done += longestPiece) {
      for (const piece of this.pieces(idAfter(first, done), Math.min(length - done, longestPiece))) {
        const units = unitsOf(text, piece.length);
        this.#fill(piece, text.slice(0, units));
        text = text.slice(units);
      }
    }
  }

  /** Sets the content of a piece. The last content counts: Go may send an element of this page back with rounded values. */
  #fill(piece: Piece, content: Content): void {
    if (piece.isDeleted) return;
    if (piece.moved) this.isContradicted = true;
    else if (!isSame(piece.content, content)) piece.content = content;
    this.#touched.add(piece);
  }

  #move(place: Piece, element: Piece): void {
    if (place.isDeleted || place.moved === element) return;
    if (place.moved || place.content !== undefined) {
      this.isContradicted = true;
      return;
    }
    place.moved = element;
    (element.moves ??= []).push(place);
    this.#touched.add(place);
  }

  /** Shows the content of a piece at its current place, and at no other. */
  #refresh(piece: Piece, trace: Trace | undefined): void {
    if (piece.moved) return; // The target of a move is not an element itself.
    const place = this.placeOf(piece);
    for (const other of [piece, ...(piece.moves ?? [])]) if (other !== place) this.#show(other, undefined, trace);
    this.#show(place, piece.content, trace);
    piece.moves = piece.moves?.filter(({ isDeleted }) => !isDeleted);
  }

  #show(piece: Piece, content: Content | undefined, trace: Trace | undefined): void {
    if (!piece.block || piece.shown === content) return;
    if (trace) record(trace, this.order.positionOf(piece), widthOf(piece.shown), content);
    this.order.show(piece, content);
  }
}

export function jsonOf(content: Content): Json {
  return typeof content === "string" ? content : content.json;
}

export function isSame(a: Content | undefined, b: Content | undefined): boolean {
  return a === b || (typeof a === "object" && JSON.stringify(a) === JSON.stringify(b));
}

function halves(content: Content | undefined, points: number): [string?, string?] {
  if (typeof content !== "string") return [];
  const units = unitsOf(content, points);
  return [content.slice(0, units), content.slice(units)];
}

/** Returns the index of the first piece that ends after a counter. */
function search(all: Piece[], counter: number): number {
  let [low, high] = [0, all.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((all[middle] as Piece).end > counter) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Returns the first or the last piece of a subtree. */
function outermost(piece: Piece, side: "lefts" | "rights"): Piece {
  for (;;) {
    const child = piece[side].at(side === "lefts" ? 0 : -1);
    if (!child) return piece;
    piece = child;
  }
}

/** Adds a splice, or extends the last one if it goes on there. */
function record(trace: Trace, at: number, remove: number, content: Content | undefined): void {
  let last = trace.at(-1);
  if (!last || last.end !== at) trace.push((last = { at, remove: 0, insert: [], end: at }));
  last.remove += remove;
  last.end += widthOf(content);
  if (content !== undefined) last.insert.push(content);
}
