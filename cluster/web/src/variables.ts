// References to variables and views, for generated code (see schema.ts). Each function declares one type of variable. It returns the
// target that names it, how to decode its whole value, and a "writer": typed methods that encode a Change (protocol.ts). Nothing here
// does I/O: `client.variable` gives the writer its `Write` function, and `client.watch` uses `decode`.

import { type Codec, encodeFields, type Fields, type Json } from "./codec.js";
import type { Change, Entry, Target } from "./protocol.js";
import type { Source } from "./store.js";

/** Names what can be read and watched: a variable, a view or a page. `T` is its value. */
export interface LiveRef<T> extends Source {
  readonly decode: (whole: Json) => T;
}

/** What a query at run time can read: a set, a map or a view. `R` is one of its rows. */
export interface Rows<R> extends Source {
  readonly row: (json: Json) => R;
}

/** Sends a change. It takes a function, so that a value that cannot be encoded rejects the promise. */
export type Write = (change: () => Change) => Promise<void>;

/** Names a variable. `W` has the methods that change it. */
export interface VariableRef<T, W> extends LiveRef<T> {
  readonly writer: (write: Write) => W;
}

export interface GrowingSetWriter<E> {
  add: (...elements: E[]) => Promise<void>;
}

export interface SetWriter<E> extends GrowingSetWriter<E> {
  remove: (...elements: E[]) => Promise<void>;
}

export interface MapWriter<K, V> {
  set: (key: K, value: V) => Promise<void>;
  remove: (...keys: K[]) => Promise<void>;
}

/** The methods of a map that merges by field. */
export interface RecordMapWriter<K, V> extends MapWriter<K, V> {
  /**
   * Writes the given fields of an existing record. A field that is absent or `undefined` keeps its value, while `null`, `""`, `0` and
   * `false` are written. An array or a nested object is replaced as a whole.
   *
   * If the record does not exist, it fails with the code "NoRecord", or with "NotHeld" if the edge node reaches no silo.
   */
  update: (key: K, fields: Fields<V>) => Promise<void>;
}

export interface CounterWriter {
  /** Adds an integer. */
  add: (amount: number | bigint) => Promise<void>;
}

export interface BoundedCounterWriter extends CounterWriter {
  /** Subtracts an integer, or fails with the code "NoRights". It shows only when a silo has agreed. */
  take: (amount: number | bigint) => Promise<void>;
}

export interface RegisterWriter<V> {
  set: (value: V) => Promise<void>;
}

export interface ComposedWriter<C> {
  /** Changes the parts that it names. It shows only when a silo has made it. */
  change: (parts: C) => Promise<void>;
}

/** Some rows of a query, in its order. */
export interface Page<R> {
  readonly items: readonly R[];
  /** How many rows the query has, on all its pages. */
  readonly total: number;
  /** The `after` of the next page. The last page has none. */
  readonly next: string | undefined;
}

export interface PageOptions {
  /** The maximum number of rows, from 1 to 10,000. The default is 50. */
  limit?: number | undefined;
  after?: string | undefined;
}

/** Names rows that have an order. */
export interface PagedRef<R> {
  readonly target: Target;
  page(options?: PageOptions): LiveRef<Page<R>>;
}

/** Names the rows of one key of an ordered view. */
export interface QueryRef<R> extends PagedRef<R> {
  /** All those rows, in no fixed order. The edge node can hold them. It has pages only of a `local` query. */
  all(): LiveRef<readonly R[]>;
}

/** Decodes each object once. Elements that have not changed then stay the same objects, and React can skip their rows. */
export function remembering<T>(codec: Codec<T>): (json: Json) => T {
  const known = new WeakMap<object, T>();
  return (json) => {
    if (typeof json !== "object" || json === null) return codec.decode(json);
    if (!known.has(json)) known.set(json, codec.decode(json));
    return known.get(json) as T;
  };
}

function collection<E>(kind: Target["kind"], name: string, element: Codec<E>): LiveRef<readonly E[]> & Rows<E> {
  const decode = remembering(element);
  return {
    target: { kind, name },
    row: decode,
    identify: (json) => JSON.stringify(element.encode(decode(json))),
    decode: (whole) => (whole as Json[]).map(decode),
  };
}

function encodeAll<T>(codec: Codec<T>, values: T[]): Json[] {
  return values.map((value) => codec.encode(value));
}

/** BigInt refuses fractions. */
function integer(amount: number | bigint): string {
  return String(BigInt(amount));
}

function assigning<V>(codec: Codec<V>): (write: Write) => RegisterWriter<V> {
  return (write) => ({ set: (value) => write(() => ({ set: codec.encode(value) })) });
}

/** Declares a variable that only grains change. */
export function readOnly<T>(name: string, value: Codec<T>): LiveRef<T> {
  return { target: { kind: "variable", name }, decode: (whole) => value.decode(whole) };
}

export function set<E>(name: string, element: Codec<E>): VariableRef<readonly E[], SetWriter<E>> & Rows<E> {
  return {
    ...collection("variable", name, element),
    writer: (write) => ({
      add: (...elements) => write(() => ({ add: encodeAll(element, elements) })),
      remove: (...elements) => write(() => ({ remove: encodeAll(element, elements) })),
    }),
  };
}

export const growingSet: <E>(name: string, element: Codec<E>) => VariableRef<readonly E[], GrowingSetWriter<E>> & Rows<E> = set;

export function mapVariable<K, V>(
  name: string,
  keys: Codec<K>,
  values: Codec<V>,
): VariableRef<ReadonlyMap<K, V>, MapWriter<K, V>> & Rows<{ key: K; value: V }> {
  const decodeKey = remembering(keys);
  const decodeValue = remembering(values);
  return {
    target: { kind: "variable", name },
    row: (entry) => ({ key: decodeKey((entry as Entry).key), value: decodeValue((entry as Entry).value) }),
    identify: (entry) => JSON.stringify(keys.encode(decodeKey((entry as Entry).key))),
    decode: (whole) => new Map((whole as Entry[]).map(({ key, value }) => [decodeKey(key), decodeValue(value)])),
    writer: (write) => ({
      set: (key, value) => write(() => ({ put: [{ key: keys.encode(key), value: values.encode(value) }] })),
      remove: (...removed) => write(() => ({ delete: encodeAll(keys, removed) })),
    }),
  };
}

/** Declares a map whose values are structs that merge by field. */
export function recordMap<K, V>(
  name: string,
  keys: Codec<K>,
  values: Codec<V>,
): VariableRef<ReadonlyMap<K, V>, RecordMapWriter<K, V>> & Rows<{ key: K; value: V }> {
  const map = mapVariable(name, keys, values);
  return {
    ...map,
    writer: (write) => ({
      ...map.writer(write),
      update: (key, fields) => write(() => ({ update: [{ key: keys.encode(key), value: encodeFields(values, fields) }] })),
    }),
  };
}

export function boundedCounter<N>(name: string, value: Codec<N>): VariableRef<N, BoundedCounterWriter> {
  return {
    ...readOnly(name, value),
    writer: (write) => ({
      add: (amount) => write(() => ({ increment: integer(amount) })),
      take: (amount) => write(() => ({ take: integer(amount) })),
    }),
  };
}

export const counter: <N>(name: string, value: Codec<N>) => VariableRef<N, CounterWriter> = boundedCounter;

/** Declares a register. It is null until its first write. */
export function register<V>(name: string, value: Codec<V>): VariableRef<V | null, RegisterWriter<V>> {
  return {
    target: { kind: "variable", name },
    decode: (whole) => (whole === null ? null : value.decode(whole)),
    writer: assigning(value),
  };
}

export function multiRegister<V>(name: string, value: Codec<V>): VariableRef<readonly V[], RegisterWriter<V>> {
  return { ...collection("variable", name, value), writer: assigning(value) };
}

export function flag(name: string): VariableRef<boolean, RegisterWriter<boolean>> {
  const codec: Codec<boolean> = { encode: (on) => on, decode: (json) => json === true };
  return { ...readOnly(name, codec), writer: assigning(codec) };
}

/** Declares an `ORMap`, or a struct of replicated types. */
export function composed<T, C>(name: string, value: Codec<T>, changes: Codec<C>): VariableRef<T, ComposedWriter<C>> {
  return { ...readOnly(name, value), writer: (write) => ({ change: (parts) => write(() => ({ parts: changes.encode(parts) })) }) };
}

export function view<R>(name: string, row: Codec<R>): LiveRef<readonly R[]> & Rows<R> {
  return collection("view", name, row);
}

export function pageOf<R>(whole: Json, row: (json: Json) => R): Page<R> {
  const { items, total, next } = whole as { items: Json[]; total: number; next: string };
  return { items: items.map(row), total, next: next || undefined };
}

export function checkLimit(limit: number): void {
  if (!Number.isInteger(limit) || limit < 1) throw new RangeError(`The limit of a page is an integer from 1 on, not ${limit}`);
}

export function query<R>(name: string, row: Codec<R>): QueryRef<R> & Rows<R> {
  const rows = view(name, row);
  const decode = (whole: Json) => pageOf(whole, rows.row);
  return {
    target: { kind: "query", name },
    row: rows.row,
    all() {
      return { ...rows, target: { ...this.target, kind: "view" } };
    },
    page({ limit = 50, after } = {}) {
      checkLimit(limit);
      return { target: { ...this.target, page: { limit, after } }, decode };
    },
  };
}
