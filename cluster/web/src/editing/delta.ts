// The changes of texts and lists as they travel. The Go side is cluster/internal/front/deltas.go.
import type { Json } from "../codec.js";

/** Names a code point or an element for good: its writer and a counter, as in "7.12". */
export type Id = string;

/** The parent of all that has no other. */
export const rootId: Id = "0.0";

/** Consecutive ids of one writer. */
export type Run = [first: Id, length: number];

/** A change, or a whole state. */
export type Delta = {
  /** The first id is a child of the parent. Each further one is the right child of the one before. */
  places: [first: Id, length: number, parent: Id, isLeft: boolean][];
  /** Some characters, or one element. */
  contents: [first: Id, value: Json][];
  moves: [place: Id, element: Id][];
  deleted: Run[];
};

/** A message of a watch. With a seed, its deltas are the whole state. */
export interface Batch {
  deltas: Delta[];
  /** The secret that lets this page write as `writer`. */
  seed?: string;
  writer?: string;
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

export function merged(all: readonly Partial<Delta>[]): Delta {
  return {
    places: all.flatMap(({ places = [] }) => places),
    contents: all.flatMap(({ contents = [] }) => contents),
    moves: all.flatMap(({ moves = [] }) => moves),
    deleted: all.flatMap(({ deleted = [] }) => deleted),
  };
}
