// The building blocks of the code that `grainc -ts` generates. Applications import that code, and not this module. Each function here
// declares a grain, an observer, a stream, a room, a file, a saga or an error. The result is plain data, a "reference": a `target`
// that names the thing, and its codecs. Nothing here does I/O: the client's methods take the references.
import type { Codec, Json } from "./codec.js";
import { MartinelliError } from "./errors.js";

export * from "./codec.js";
export * from "./sequences.js";
export * from "./variables.js";

/** A method of a grain or an observer. */
export interface Method {
  name: string;
  /** By their names in JSON, in the order of the parameters. */
  params: Record<string, Codec<unknown>>;
  result?: Codec<unknown>;
  iterator?: boolean;
  /** The method is read-only or idempotent. */
  repeatable?: boolean;
}

declare const implemented: unique symbol;

/** The Go interface `I`. Its methods come from a function, so that interfaces can refer to each other. */
export interface Interface<I> {
  readonly name: string;
  readonly methods: () => Record<keyof I, Method>;
  /** Only the compiler sees this. */
  readonly [implemented]?: I;
}

/** Names one grain. Call it by `client.grain`. */
export interface GrainRef<I, K = unknown> {
  readonly kind: Interface<I>;
  readonly key: K;
  readonly target: { name: string; key: string };
}

/** A kind of grains: it creates references from keys. */
export interface Grain<K, I> {
  (key: K): GrainRef<I, K>;
  readonly keys: Codec<K>;
}

export function grain<K, I>(name: string, keys: Codec<K>, methods: () => NoInfer<Record<keyof I, Method>>): Grain<K, I> {
  const kind = { name, methods };
  return Object.assign((key: K) => ({ kind, key, target: { name, key: keys.encode(key) as string } }), { keys });
}

/** The codec of a reference to a grain inside a value. The reference travels as its key. */
export function grainRef<K, I>(of: () => Grain<K, I>): Codec<GrainRef<I, K> | null> {
  return {
    encode: (ref) => ref?.target.key ?? null,
    decode: (json) => (typeof json === "string" ? of()(of().keys.decode(json)) : null),
  };
}

/** An interface that grains call back. Implement it by `client.observe`. */
export type Observer<I> = Interface<I>;

/** Lets a grain call an observer of this client. It ends with the connection. */
export interface ObserverRef<I> {
  readonly ref: Json;
  readonly [implemented]?: I;
}

export function observer<I>(name: string, methods: () => NoInfer<Record<keyof I, Method>>): Observer<I> {
  return { name, methods };
}

/** The codec of a reference to an observer. It decodes to null: silos never send such a reference, because it is a secret. */
export function observerRef<I>(): Codec<ObserverRef<I> | null> {
  return { encode: (value) => value?.ref ?? null, decode: () => null };
}

/** Names a stream of events. */
export interface StreamRef<E> {
  readonly target: { name: string; key?: string };
  readonly event: Codec<E>;
}

export function stream<E>(name: string, event: Codec<E>): StreamRef<E> {
  return { target: { name }, event };
}

/** Names a room of short-lived values. Join it by `enter` of `@martinelli/client/presence`. */
export interface PresenceRef<V> {
  readonly target: { name: string; key?: string };
  readonly value: Codec<V>;
}

export function presence<V>(name: string, value: Codec<V>): PresenceRef<V> {
  return { target: { name }, value };
}

/** Names a file. The entry `@martinelli/client/files` uploads, downloads and removes it. */
export interface FileRef {
  readonly target: { kind: "file"; name: string; key?: string };
}

export function file(name: string): FileRef {
  return { target: { kind: "file", name } };
}

/** One variable, stream, file or group of a view for each key. */
export interface Family<K, R> {
  (key: K): R;
  readonly keys: Codec<K>;
  /** What its references have in common. */
  readonly single: R;
}

/** Declares a family. Its references are copies of `single` with a key in the target. */
export function by<K, R extends { target: object }>(keys: Codec<K>, single: R): Family<K, R> {
  return Object.assign((key: K) => ({ ...single, target: { ...single.target, key: keys.encode(key) } }), { keys, single });
}

/** Names one run of a saga. `D` is its data, and `S` has the values of its signals. */
export interface SagaRef<D, S> {
  readonly target: { name: string; key: string };
  readonly data: Codec<D>;
  readonly signals: { [N in keyof S]: Codec<S[N]> };
}

export function saga<D, S>(name: string, data: Codec<D>, signals: { [N in keyof S]: Codec<S[N]> }): (id: string) => SagaRef<D, S> {
  return (key) => ({ target: { name, key }, data, signals });
}

/** An error that the application declares. */
export interface DeclaredError<C extends string = string> {
  readonly code: C;
  /** Reports whether what was thrown is this error. */
  is(thrown: unknown): thrown is MartinelliError & { code: C };
}

/** A declared error with fields. */
export interface DeclaredErrorType<T, C extends string = string> extends DeclaredError<C> {
  /** Returns the fields, if what was thrown is this error. */
  from(thrown: unknown): T | undefined;
}

export function error<C extends string>(code: C): DeclaredError<C>;
export function error<T, C extends string>(code: C, fields: Codec<T>): DeclaredErrorType<T, C>;
export function error<T>(code: string, fields?: Codec<T>): DeclaredErrorType<T> {
  const is = (thrown: unknown): thrown is MartinelliError => thrown instanceof MartinelliError && thrown.code === code;
  return { code, is, from: (thrown) => (is(thrown) ? fields?.decode(thrown.data ?? null) : undefined) };
}
