// Shows stored values as text, in which ids link to their records.

import type { ComponentChildren } from "preact";
import type { Json } from "./api";
import { href } from "./router";

/** Returns the address of everything that is stored under a key. */
export const keyAddress = (key: string) => href(["data"], { key });

const longestId = 200;
/** A UUID, or a long run of letters and digits such as crypto/rand.Text makes. It may have a prefix or a suffix. */
const randomPart = /[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|[a-z\d]{26}|(?=[a-z]*\d)(?=\d*[a-z])[a-z\d]{16}/i;
/** Twelve hexadecimal digits, with both a letter and a digit. */
const shortHexPart = /(?=[a-f]*\d)(?=\d*[a-f])[\da-f]{12}/i;
const nameOfId = /(^|_)(id|key|owner|user|principal)s?$|[a-z\d](Id|ID|Key|Owner|User|Principal)s?$/;

/** Guesses whether a value is an id from its format and the name of its field, because schemas do not say which values are keys. */
function isId(value: Json | undefined, field: string): value is string | number {
  if (typeof value === "number") return nameOfId.test(field) && Number.isInteger(value);
  if (typeof value !== "string" || value === "" || value.length > longestId) return false;
  if (nameOfId.test(field)) return true;

  const isOneWord = /^[\w:./,-]+$/.test(value) && !value.includes("//");
  return isOneWord && (randomPart.test(value) || shortHexPart.test(value));
}

/** Shows a text, as a link if its value is an id. */
export function Linked({ value, field, children }: { value: Json | undefined; field: string; children: string }) {
  return isId(value, field) ? <a href={keyAddress(String(value))}>{children}</a> : <>{children}</>;
}

/** A larger value is shown without links, because each is an element of the page. */
const longestLinked = 100_000;

/** Returns the JSON of a value. Without an indent, it is on one line. */
function partsOf(value: Json, field: string, indent: string | undefined): ComponentChildren {
  if (typeof value !== "object" || value === null) return leafOf(value, field);

  const isArray = Array.isArray(value);
  const members = Object.entries(value);
  if (members.length === 0) return JSON.stringify(value);

  const inner = indent === undefined ? undefined : `${indent}  `;
  const breakAt = (spaces: string | undefined) => (spaces === undefined ? " " : `\n${spaces}`);
  const shown = members.map(([name, member], i) => [
    i > 0 && ",",
    breakAt(inner),
    !isArray && [leafOf(name, ""), ": "],
    partsOf(member, isArray ? field : name, inner),
  ]);
  return [isArray ? "[" : "{", shown, breakAt(indent), isArray ? "]" : "}"];
}

function leafOf(value: Json, field: string): ComponentChildren {
  const text = JSON.stringify(value);
  if (!isId(value, field)) return text;

  const quote = typeof value === "string" ? '"' : "";
  return [quote, <a href={keyAddress(String(value))}>{quote ? text.slice(1, -1) : text}</a>, quote];
}

export function Value({ value }: { value: Json }) {
  const text = JSON.stringify(value, null, 2);
  return <pre tabIndex={0}>{text.length > longestLinked ? text : partsOf(value, "", "")}</pre>;
}

export const InlineValue = ({ value, field = "" }: { value: Json; field?: string }) => <>{partsOf(value, field, undefined)}</>;
