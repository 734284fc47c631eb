/** A value as it travels. */
export type Json = null | boolean | number | string | Json[] | { [name: string]: Json };

/** Converts the values of one Go type to JSON and back. */
export interface Codec<T> {
  encode(value: T): Json;
  decode(json: Json): T;
}
