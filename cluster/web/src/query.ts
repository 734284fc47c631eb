// Queries that a page builds at run time: `from(source).where(…).orderBy(…).page()`. Silos and the edge node evaluate them. This
// file only builds their JSON and puts it into the target of a reference. Its first half is types: they derive the valid field paths
// and comparisons from the type of a row, so that the compiler rejects a wrong condition.
import { encodeUntyped, type Json } from "./codec.js";
import { MartinelliError } from "./errors.js";
import { withOrigin } from "./local.js";
import type { Target } from "./protocol.js";
import { checkLimit, type Page, pageOf, type PagedRef, type QueryRef, type Rows } from "./variables.js";

type Scalar = string | number | bigint | boolean | Date | Uint8Array;

/** Slices and maps. They have no order, and a path ends at them. */
type Collection<T> = T extends readonly unknown[] | ReadonlyMap<unknown, unknown> ? T : string extends keyof T ? T : never;

/** Counts the levels of structs that the compiler still follows. A struct may contain itself. */
type Levels = [1, 1, 1, 1, 1, 1];

/** A union with the path and the type of `T` itself and of each nested field. `Null` adds null to the fields behind a pointer. */
type Field<T, Path extends string = "", Null = never, Left = Levels> =
  { path: Path; type: T | Null } | InnerField<NonNullable<T>, Path extends "" ? "" : `${Path}.`, Null | Extract<T, null>, Left>;

type InnerField<T, Prefix extends string, Null, Left> = [T] extends [Scalar | Collection<T>]
  ? never
  : Left extends [1, ...infer Rest]
    ? { [N in keyof T & string]: Field<T[N], `${Prefix}${N}`, Null, Rest> }[keyof T & string]
    : never;

/** A union that includes `false` if values of `T` cannot be compared. */
type IsOrdered<T, Left = Levels> = T extends Scalar | null
  ? true
  : T extends Collection<T>
    ? false
    : Left extends [1, ...infer Rest]
      ? { [N in keyof T]-?: IsOrdered<T[N], Rest> }[keyof T]
      : false;

type Comparison<T, V = NonNullable<T>> = { eq: T } | { ne: T } | { in: readonly T[] } | { lt: V } | { le: V } | { gt: V } | { ge: V };

type Containment<T> = T extends readonly (infer E)[] | ReadonlyMap<infer E, unknown>
  ? false extends IsOrdered<E>
    ? never
    : { contains: E }
  : string extends keyof T
    ? { contains: string }
    : never;

/** The conditions on one field: comparisons, or `contains` for a collection. */
type Test<F> = F extends { path: infer Path; type: infer T }
  ? { field: Path } & (false extends IsOrdered<T> ? Containment<NonNullable<T>> : Comparison<T>)
  : never;

type PathOfText<F> = F extends { path: infer Path; type: string | readonly string[] | null } ? Path : never;

type PathOfOrder<F> = F extends { path: infer Path; type: infer T } ? (false extends IsOrdered<T> ? never : Path) : never;

/** A field by which rows of the type `R` can be ordered: names joined by dots, or "" for the whole row. */
export type OrderField<R> = PathOfOrder<Field<R>>;

/** Options of one field of an order. Silos and edge nodes of a release without them refuse the query. */
export interface OrderOptions {
  /** Orders a string as a dictionary does: adam, Émile, Zoe. By default strings compare by their bytes. */
  alphabetical?: boolean | undefined;
  /** Where the rows go whose field is null. By default they are first in an ascending order, and last in a descending one. */
  nulls?: "first" | "last" | undefined;
}

/**
 * Says which rows of the type `R` match. With several operators, as in `{ field, ge, le }`, a row must meet all of them.
 * `words` matches if each of its words begins a word of the fields.
 */
export type Condition<R> =
  | Test<Field<R>>
  | { field: PathOfText<Field<R>> | readonly PathOfText<Field<R>>[]; words: string }
  | { and: readonly Condition<R>[] }
  | { or: readonly Condition<R>[] }
  | { not: Condition<R> };

/** A filter and an order over some rows. Its methods return new queries. Read or watch its `page`, or give it to `usePages`. */
export interface Query<R> extends PagedRef<R> {
  /** Keeps the rows that meet all conditions, and the earlier ones. It skips what is falsy, as in `user && { field: "owner", eq: user }`. */
  where(...conditions: (Condition<R> | false | "" | null | undefined)[]): Query<R>;
  /** Orders the rows that the earlier fields leave equal. */
  orderBy(field: OrderField<R>, direction?: "asc" | "desc", options?: OrderOptions): Query<R>;
  /** The query without its source, as a Go `query.Query` has it. A variable can store it, and {@link from} runs it. */
  readonly text: string;
}

/** The JSON of a query. A stored one may have members of a later release, which only the silos and the node can judge. */
type Body = { where?: Json; order?: Json[] | null; declaredOrder?: boolean | null; size?: number | null; after?: string | null };

/** Finds the strings and the numbers of valid JSON. */
const literals = /"(?:[^"\\]|\\.)*"|[-\d][-+.\de]*/gi;

/** Parses JSON, and keeps as a string each integer that JavaScript might round. Silos and the node read both forms. */
function parseExactly(text: string): Json {
  JSON.parse(text); // The search for literals takes quadratic time in some texts that are no JSON.
  return JSON.parse(text.replace(literals, (literal) => (/^-?\d{16,}$/.test(literal) ? `"${literal}"` : literal))) as Json;
}

function parse(text: string): Body {
  const body = text ? parseExactly(text) : null;
  if (typeof body !== "object" || Array.isArray(body)) throw new TypeError("A stored query is a JSON object. Store the text of a query");
  return body ?? {};
}

/** Gives each operator of a condition a condition of its own, as silos require. It leaves what is malformed for them to refuse. */
function separate(condition: Json): Json {
  if (typeof condition !== "object" || condition === null || Array.isArray(condition)) return condition;
  const { field, ...operators } = condition;
  const named: Record<string, Json> = field === undefined ? {} : { field };
  const parts = Object.entries(operators).map(([operator, operand]): Record<string, Json> => {
    if (operator === "not") return { not: separate(operand) };
    if (operator === "and" || operator === "or") return { [operator]: Array.isArray(operand) ? operand.map(separate) : operand };
    return { ...named, [operator]: operand };
  });
  return parts.length > 1 ? { and: parts } : { ...named, ...parts[0] };
}

function decodePage<R>(source: Rows<R>, answer: Json): Page<R> {
  // A release without queries ignores the method of the request, and answers with all rows.
  if (Array.isArray(answer)) {
    const message = "The silo or the edge node runs a release without queries. Upgrade all silos, and reload all tabs";
    throw new MartinelliError({ code: "Unsupported", message, fate: "not-run" });
  }
  return pageOf(answer, source.row);
}

function queryOf<R>(source: Rows<R>, body: Body): Query<R> {
  // The rows of a variable include the changes that wait in the edge node. So the node must compute them, as it does a local view.
  const isVariable = source.target.kind === "variable";
  const target: Target = { ...source.target, ...(isVariable ? { local: true } : { kind: "view" }), query: body };
  const decode = (answer: Json) => decodePage(source, answer);
  return {
    target,
    text: JSON.stringify(body),
    where(...conditions) {
      const [first, ...others] = [body.where, ...conditions].filter(Boolean).map(encodeUntyped).map(separate);
      return queryOf(source, first ? { ...body, where: others.length > 0 ? { and: [first, ...others] } : first } : body);
    },
    orderBy(field, direction, { alphabetical, nulls } = {}) {
      // An option that is not set is left out, because earlier releases refuse its name.
      const options = { ...(alphabetical ? { alphabetical } : {}), ...(nulls ? { nulls } : {}) };
      const sorting = { field: field as string, descending: direction === "desc", ...options };
      return queryOf(source, { ...body, order: [...(body.order ?? []), sorting] });
    },
    page({ limit = body.size ?? 50, after = body.after ?? "" } = {}) {
      checkLimit(limit);
      return { target: { ...target, query: { ...body, size: limit, after } }, decode: isVariable ? withOrigin(decode) : decode };
    },
  };
}

/**
 * Begins a query of a set, a map, a view, or the rows of one key of a view. The rows of a map are `{ key, value }`.
 * With `stored`, which is the `text` of a query, it begins with the conditions and the order of that.
 * It throws for a text that is not a JSON object. So show a query that others store inside its own error boundary.
 */
export function from<R>(source: Rows<R>, stored?: string | null): Query<R> {
  return queryOf(source, parse(stored ?? ""));
}

/**
 * Like {@link from}, but for the rows of one key of an ordered view. It keeps the order that the view declares in Go, which breaks the ties
 * that `orderBy` leaves. The query is refused if the rows have a field that JSON leaves out.
 */
export function fromOrdered<R>(source: QueryRef<R> & Rows<R>, stored?: string | null): Query<R> {
  return queryOf(source, { ...parse(stored ?? ""), declaredOrder: true });
}
