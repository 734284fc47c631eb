// Codecs convert between the TypeScript values of an application and the JSON that silos exchange. There is one for each kind of Go
// type. The code that `grainc -ts` generates combines them (through schema.ts) into codecs for the application's own types. The codecs
// at the end of the file are for keys, which travel as text.

/** A JSON value, as it is sent over the network. */
export type Json = null | boolean | number | string | Json[] | { [name: string]: Json };

/** Converts the values of one Go type to JSON and back. */
export interface Codec<T> {
  encode(value: T): Json;
  decode(json: Json): T;
}

// Each decode takes null as Go's zero value: a silo of an earlier build leaves out the fields that it does not have.

type JsonObject = Record<string, Json>;

function mapValues<A, B>(object: Record<string, A>, convert: (value: A, name: string) => B): Record<string, B> {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value, name)]));
}

/** Spells each negative zero as a string, because JSON.stringify drops its sign. */
function keepSigns(value: Json): Json {
  if (Array.isArray(value)) return value.map(keepSigns);
  if (typeof value === "object" && value !== null) return mapValues(value, keepSigns);
  return Object.is(value, -0) ? "-0" : value;
}

export const json: Codec<Json> = { encode: keepSigns, decode: (value) => value };

export const boolean: Codec<boolean> = { encode: (value) => value, decode: (value) => value === true };

export const string: Codec<string> = { encode: (value) => value, decode: (value) => (value ?? "") as string };

function encodeInteger(value: number | bigint): Json {
  if (typeof value !== "bigint" && !Number.isSafeInteger(value)) throw new RangeError(`${value} is not a safe integer`);
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

export const bigint: Codec<bigint> = { encode: encodeInteger, decode: (value) => BigInt((value ?? 0) as string) };

/** An integer of up to 32 bits. */
export const smallInt: Codec<number> = { encode: encodeInteger, decode: Number };

/** A Go `int`, or the value of a counter. It arrives as a number, unless that would round it. */
export type Int = number | bigint;

export const int: Codec<Int> = {
  encode: encodeInteger,
  decode: (value) => (Number.isSafeInteger(Number(value)) ? Number(value) : BigInt(value as string)),
};

export const float: Codec<number> = {
  encode: (value) => (Number.isFinite(value) ? keepSigns(value) : String(value)),
  decode: Number,
};

export const bytes: Codec<Uint8Array> = {
  encode: (value) => btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join("")),
  decode: (value) => Uint8Array.from(atob(string.decode(value)), (character) => character.charCodeAt(0)),
};

/** The original text of each decoded time. A Date has only millisecond precision, so an unchanged Date is sent back to Go as that text. */
const exactTimes = /* @__PURE__ */ new WeakMap<Date, string>();

export const time: Codec<Date> = {
  encode(date) {
    const exact = exactTimes.get(date);
    return exact && Object.is(Date.parse(exact), date.getTime()) ? exact : date.toISOString();
  },
  decode(value) {
    const text = string.decode(value) || "0001-01-01T00:00:00Z";
    const date = new Date(text);
    exactTimes.set(date, text);
    return date;
  },
};

/** A Go error inside a value. An error that the application declares has a name, and a struct has a value too. */
export type ErrorValue = { message: string; name?: string; value?: Json; encoded?: string };

export const errorValue = json as Codec<ErrorValue | null>;

export function nullable<T>(codec: Codec<T>): Codec<T | null> {
  return {
    encode: (value) => (value == null ? null : codec.encode(value)),
    decode: (value) => (value === null ? null : codec.decode(value)),
  };
}

export function array<T>(element: Codec<T>): Codec<T[]> {
  return {
    encode: (all) => all.map((value) => element.encode(value)),
    decode: (all) => ((all ?? []) as Json[]).map((value) => element.decode(value)),
  };
}

/** A pointer to a value that can itself be null. The value is wrapped in an array, to tell the two nulls apart. */
export function boxed<T>(codec: Codec<T>): Codec<[T] | null> {
  return nullable(array(codec) as Codec<[T]>);
}

export function record<T>(values: Codec<T>): Codec<Record<string, T>> {
  return {
    encode: (all) => mapValues(all, (value) => values.encode(value)),
    decode: (all) => mapValues((all ?? {}) as JsonObject, (value) => values.decode(value)),
  };
}

/** A map with integers as keys, which is an object in JSON. */
export function integerMap<K, V>(keys: Codec<K>, values: Codec<V>): Codec<Map<K, V>> {
  return {
    encode: (all) => Object.fromEntries(Array.from(all, ([key, value]) => [keys.encode(key) as string, values.encode(value)])),
    decode: (all) => new Map(Object.entries(record(values).decode(all)).map(([key, value]) => [keys.decode(key), value])),
  };
}

export function entries<K, V>(keys: Codec<K>, values: Codec<V>): Codec<{ key: K; value: V }[]> {
  return array(struct<{ key: K; value: V }>(() => ({ key: keys, value: values })));
}

/** A map that is an array of entries in JSON. */
export function entryMap<K, V>(keys: Codec<K>, values: Codec<V>): Codec<Map<K, V>> {
  const list = entries(keys, values);
  return {
    encode: (all) => list.encode(Array.from(all, ([key, value]) => ({ key, value }))),
    decode: (all) => new Map(list.decode(all).map(({ key, value }) => [key, value])),
  };
}

/**
 * The hidden property of a decoded struct that keeps the fields which this build does not know. They are sent back with the value:
 * without them it would be another element of a set.
 */
const newer = /* @__PURE__ */ Symbol("newer fields");

type Struct = Record<string, unknown> & { [newer]?: JsonObject };

/**
 * Encodes a missing field as zero. It throws if the value also has an unknown field: that is probably a misspelling, and its value
 * would be lost.
 */
function encodeMissingField(name: string, given: object, fields: object): null {
  const unknown = Object.keys(given).find((other) => !Object.hasOwn(fields, other));
  if (unknown) throw new TypeError(`The field ${name} is missing, and ${unknown} is unknown. Use the names of the generated type`);
  return null;
}

/** The fields come from a function, so that structs can contain each other. */
export function struct<T>(declare: () => { [N in keyof T]: Codec<T[N]> }): Codec<T> {
  return lazy(() => {
    const fields: Record<string, Codec<unknown>> = declare();
    return {
      encode(value) {
        const given = value as Struct;
        const known = mapValues(fields, (codec, name) =>
          given[name] === undefined ? encodeMissingField(name, given, fields) : codec.encode(given[name]),
        );
        return { ...known, ...given[newer] };
      },
      decode(value) {
        const given = (value ?? {}) as JsonObject;
        const decoded: Struct = mapValues(fields, (codec, name) => codec.decode(Object.hasOwn(given, name) ? (given[name] as Json) : null));
        const unknown = Object.entries(given).filter(([name]) => !Object.hasOwn(fields, name));
        if (unknown.length > 0) decoded[newer] = mapValues(Object.fromEntries(unknown), keepSigns);
        return decoded as T;
      },
    };
  });
}

/** Encodes a value without its codec, by its type in JavaScript. That is enough for the values that a query compares. */
export function encodeUntyped(value: unknown): Json {
  if (typeof value === "bigint") return bigint.encode(value);
  if (typeof value === "number") return float.encode(value);
  if (value instanceof Date) return time.encode(value);
  if (value instanceof Uint8Array) return bytes.encode(value);
  if (Array.isArray(value)) return value.map(encodeUntyped);
  if (value === undefined) throw new TypeError("A value is undefined. Give one, or leave its condition out");
  if (typeof value !== "object" || value === null) return value as Json;
  return { ...mapValues(value as Struct, encodeUntyped), ...(value as Struct)[newer] };
}

/** An object that has any of some fields, as a write has. */
export function someOf<T>(fields: { [N in keyof T]: Codec<T[N]> }): Codec<Partial<T>> {
  const codecOf = (name: string): Codec<unknown> => {
    if (!Object.hasOwn(fields, name)) throw new TypeError(`The field ${name} is unknown. Use ${Object.keys(fields).join(" or ")}`);
    return fields[name as keyof T];
  };
  return {
    encode(some) {
      const given = Object.entries(some).filter(([, value]) => value !== undefined);
      return Object.fromEntries(given.map(([name, value]) => [name, codecOf(name).encode(value)]));
    },
    decode: (some) => mapValues((some ?? {}) as JsonObject, (value, name) => codecOf(name).decode(value)) as Partial<T>,
  };
}

/** Some fields of a struct. A field that is `undefined` counts as absent. */
export type Fields<T> = { [N in keyof T]?: T[N] | undefined };

/** Encodes only the given fields of a struct. It leaves out those of newer builds, which a decoded value may carry. */
export function encodeFields<T>(codec: Codec<T>, some: Fields<T>): Json {
  const known = Object.keys(codec.encode({} as T) as JsonObject);
  const given = Object.entries(some).filter(([, value]) => value !== undefined);
  for (const [name] of given) if (!known.includes(name)) throw new TypeError(`The field ${name} is unknown. Use ${known.join(" or ")}`);
  const encoded = codec.encode(Object.fromEntries(given) as T) as JsonObject;
  return Object.fromEntries(given.map(([name]) => [name, encoded[name] as Json]));
}

/** Creates the codec at its first use. */
export function lazy<T>(make: () => Codec<T>): Codec<T> {
  let codec: Codec<T> | undefined;
  return { encode: (value) => (codec ??= make()).encode(value), decode: (value) => (codec ??= make()).decode(value) };
}

// The key of a grain or a family is sent as text. A string key is its own text.

export const integerKey: Codec<bigint | number> = {
  encode: (key) => (encodeInteger(key) as number | string).toString(),
  decode: (text) => bigint.decode(text),
};

export const bytesKey: Codec<Uint8Array> = {
  encode: (key) => Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join(""),
  decode: (text) => Uint8Array.from(string.decode(text).match(/../g) ?? [], (digits) => parseInt(digits, 16)),
};

/** The fields of a key in their order, each with its codec, or with its own fields. */
type KeyFields = [name: string, of: Codec<unknown> | KeyFields][];

function flatten(fields: KeyFields, key: unknown): string[] {
  return fields.flatMap(([name, of]) => {
    const value = (key as Struct)[name];
    return Array.isArray(of) ? flatten(of, value) : (of.encode(value) as string).replace(/[,\\]/g, "\\$&");
  });
}

function assemble(fields: KeyFields, parts: string[]): unknown {
  return Object.fromEntries(fields.map(([name, of]) => [name, Array.isArray(of) ? assemble(of, parts) : of.decode(parts.shift() ?? null)]));
}

/** A key that is a struct. Its text is the texts of its fields, joined by commas. Commas and backslashes in them are escaped. */
export function structKey<K>(fields: KeyFields): Codec<K> {
  return {
    encode: (key) => flatten(fields, key).join(","),
    decode(text) {
      const escaped = `${string.decode(text)},`.match(/(\\.|[^,\\])*,/g) ?? [];
      const parts = escaped.map((part) => part.slice(0, -1).replace(/\\(.)/g, "$1"));
      return assemble(fields, parts) as K;
    },
  };
}
