// References to texts and lists, for generated code (see schema.ts). Here they are plain variables, whose writes name positions.
// Editing with a replica in the page is in `@martinelli/client/editing`, so that other pages do not carry that code.
import { array, type Codec, type Json, string } from "./codec.js";
import type { Splice } from "./protocol.js";
import { readOnly, remembering, type VariableRef } from "./variables.js";

export type { Splice };

/** Changes a text at the positions that it has when the write arrives. Open the text if others edit it too. */
export interface TextWriter {
  set: (value: string) => Promise<void>;
  append: (text: string) => Promise<void>;
  splice: (at: number, remove: number, insert?: string) => Promise<void>;
}

/** Changes a list at the indexes that it has when the write arrives. Open the list if others edit it too. */
export interface ListWriter<E> {
  append: (...elements: E[]) => Promise<void>;
  splice: (at: number, remove: number, insert?: readonly E[]) => Promise<void>;
}

export interface MovableListWriter<E> extends ListWriter<E> {
  /** `to` is the element's index afterwards. */
  move: (from: number, to: number) => Promise<void>;
}

export type TextRef = VariableRef<string, TextWriter>;

export interface ListRef<E, W = ListWriter<E>> extends VariableRef<readonly E[], W> {
  readonly element: Codec<E>;
}

export type MovableListRef<E> = ListRef<E, MovableListWriter<E>>;

/** Applies a splice to a text or a list. Strings and arrays both have `slice` and `concat`. */
function splice(whole: Json, { at, remove, insert }: Splice<Json>): Json {
  const old = whole as Json[];
  return old.slice(0, at).concat(insert, old.slice(at + remove));
}

/** Encodes a position, and throws unless it is an integer. JSON would turn NaN into null, which stands for the end. */
function index(n: number): string {
  return String(BigInt(n));
}

export function text(name: string): TextRef {
  return {
    ...readOnly(name, string),
    splice,
    writer: (write) => ({
      set: (value) => write(() => ({ set: value })),
      append: (insert) => write(() => ({ splices: [{ insert }] })),
      splice: (at, remove, insert = "") => write(() => ({ splices: [{ at: index(at), remove: index(remove), insert }] })),
    }),
  };
}

export function movableList<E>(name: string, element: Codec<E>): MovableListRef<E> {
  const decode = remembering(element);
  const encode = (elements: readonly E[]) => array(element).encode([...elements]);
  return {
    target: { kind: "variable", name },
    element,
    splice,
    decode: (whole) => (whole as Json[]).map(decode),
    writer: (write) => ({
      append: (...elements) => write(() => ({ splices: [{ insert: encode(elements) }] })),
      splice: (at, remove, insert = []) => write(() => ({ splices: [{ at: index(at), remove: index(remove), insert: encode(insert) }] })),
      move: (from, to) => write(() => ({ moves: [{ from, to }] })),
    }),
  };
}

export const list: <E>(name: string, element: Codec<E>) => ListRef<E> = movableList;
