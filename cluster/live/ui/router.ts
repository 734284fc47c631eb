// The address of a view is in the hash, as in #/data/shop.Cart?key=ann.

import { useEffect, useState } from "preact/hooks";

/** Parameters that are undefined are left out of an address. An empty one stays, because a key may be empty. */
export type Query = Record<string, string | undefined>;

export interface Route {
  path: string[];
  query: Query;
}

// A key need not be UTF-8. In JSON, and so in this page, each of its other bytes is a lone surrogate: byteBase plus the byte.
const byteBase = 0xdc00;

function encode(text: string): string {
  return text.replace(/(\p{Surrogate})|\P{Surrogate}+/gu, (run, lone?: string) =>
    lone ? `%${(lone.charCodeAt(0) & 0xff).toString(16).padStart(2, "0")}` : encodeURIComponent(run),
  );
}

/** Reverses the percent-encoding of a key. */
export function decode(text: string): string {
  const byteOrSequence = /%[cd][\da-f]%[89ab][\da-f]|%e[\da-f](?:%[89ab][\da-f]){2}|%f[0-4](?:%[89ab][\da-f]){3}|%[\da-f]{2}/gi;
  return text.replace(byteOrSequence, (bytes) => {
    try {
      return decodeURIComponent(bytes);
    } catch {
      return bytes.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(byteBase + parseInt(hex, 16)));
    }
  });
}

/** Returns a path with a query string. */
export function url(path: string, query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value === undefined ? [] : `${encode(name)}=${encode(value)}`));
  return pairs.length > 0 ? `${path}?${pairs.join("&")}` : path;
}

/** Returns the address of a view, as in href(["data", kind], { key }). */
export function href(path: string[], query: Query = {}): string {
  return url(`#/${path.map(encode).join("/")}`, query);
}

/** Opens a view. With replace, it adds no step to the browser's history. */
export function go(address: string, replace = false): void {
  if (replace) location.replace(address);
  else location.assign(address);
}

function parse(hash: string): Route {
  const [path = "", ...rest] = hash.slice(1).split("?");
  const pairs = rest.join("?").split("&").filter(Boolean);
  const entries = pairs.map((pair) => pair.split("=")).map(([name = "", ...value]) => [decode(name), decode(value.join("="))] as const);
  return { path: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(entries) };
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return parse(hash);
}
