// The deltas of texts and lists as they travel. The Go side is cluster/internal/front/deltas.go, and doc.go beside it has the format.
//
// Each code point or element has an id, and the ids form a tree (replica.ts). A "place" is the position of an id in that tree. A
// "writer" is the number under which one editor makes ids, and a "seed" is the secret that lets it do so. A "sketch" is a summary of
// what a page has already (sketch.ts). The "node" is the edge node in the browser (offline/).
import type { Json } from "../codec.js";
import { unitsOf } from "./unicode.js";

/** The permanent id of a code point or an element: its writer and a counter, as in "7.12". */
export type Id = string;

/** The root of the tree. It shows nothing. */
export const rootId: Id = "0.0";

/** Consecutive ids of one writer. */
export type Run = [first: Id, length: number];

/** A change, or a whole state. */
export type Delta = {
  /** The first id is a child of the parent. Each further one is the right child of the one before. */
  places: [first: Id, length: number, parent: Id, isLeft: boolean][];
  /** Some characters, or one element. */
  contents: [first: Id, value: Json][];
  /** Each entry moves an element of a list to a new place. */
  moves: [place: Id, element: Id][];
  deleted: Run[];
};

/** A message of a watch. With a seed, its deltas are the whole state. */
export interface Batch {
  deltas: Delta[];
  /** The secret that lets this page write as `writer`. */
  seed?: string;
  writer?: string;
  /** If set, the deltas are those that the page's sketch lacked. This is the checksum of the silo's state, to verify the result. */
  sum?: string;
  /** The watch ends, and the silo asks for a new sketch. There are no deltas. */
  again?: boolean;
  /** From a node with friends: a seed that is bound to the user, so that friends may see it. Only the node takes its edits. */
  shared?: { seed: string; writer: string };
}

export function parseId(id: Id): [writer: string, counter: number] {
  const dot = id.indexOf(".");
  return [id.slice(0, dot), Number(id.slice(dot + 1))];
}

export function idAfter(id: Id, distance: number): Id {
  const [writer, counter] = parseId(id);
  return `${writer}.${counter + distance}`;
}

/** Concatenates deltas into one. */
export function merged(all: readonly Partial<Delta>[]): Delta {
  return {
    places: all.flatMap(({ places = [] }) => places),
    contents: all.flatMap(({ contents = [] }) => contents),
    moves: all.flatMap(({ moves = [] }) => moves),
    deleted: all.flatMap(({ deleted = [] }) => deleted),
  };
}

/** About how many characters of JSON an entry of a delta takes, beside its value. */
const entrySize = 50;

/** Estimates the characters of JSON. */
export function sizeOf({ places, contents, moves, deleted }: Delta): number {
  const entries = places.length + contents.length + moves.length + deleted.length;
  return contents.reduce((size, [, value]) => size + JSON.stringify(value).length, entries * entrySize);
}

/**
 * Cuts the delta of one change (draft.ts) into deltas of about `size` characters, which silos admit one after another. Insertions come
 * first, and share no delta with deletions, so that no content is lost if the rest is never sent.
 */
export function inPieces({ places, contents, moves, deleted }: Delta, size: number): Delta[] {
  const pieces: Partial<Delta>[][] = [];
  let remainingSize = 0; // What the last delta can still take. With 0, the next part begins a new delta.
  const add = (part: Partial<Delta>) => {
    const taken = sizeOf(merged([part]));
    if (taken > remainingSize) {
      pieces.push([]);
      remainingSize = size;
    }
    pieces.at(-1)?.push(part);
    remainingSize -= taken;
  };
  const [values, elements] = [new Map(contents), new Map(moves)];
  for (let [id, length, parent, isLeft] of places) {
    let value = values.get(id) ?? null;
    for (; length > size; length -= size) {
      const units = unitsOf(value as string, size); // Only characters come in runs.
      add({ places: [[id, size, parent, isLeft]], contents: [[id, (value as string).slice(0, units)]] });
      [id, parent, isLeft, value] = [idAfter(id, size), idAfter(id, size - 1), false, (value as string).slice(units)];
    }
    const element = elements.get(id);
    add({ places: [[id, length, parent, isLeft]], ...(element ? { moves: [[id, element]] } : { contents: [[id, value]] }) });
  }
  remainingSize = 0;
  for (const run of deleted) add({ deleted: [run] });
  return pieces.map(merged);
}
