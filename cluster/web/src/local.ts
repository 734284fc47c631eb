// Local views: views and queries that the edge node in the browser (see offline/) computes in place of the silos.
// `local` sets a flag in the target of a reference, which the offline store passes to the node. The node answers `{ local: true, value
// }`, and a silo answers the plain value. `withOrigin` decodes both, and notes which it was.

import type { Json } from "./codec.js";
import type { LiveRef, Page, PagedRef, PageOptions, QueryRef } from "./variables.js";

/** Reports whether the device or the silos have computed the rows of a view or a page. */
export interface Origin {
  /** True if the device has computed the rows from the data that it holds, and false if the silos have computed them. */
  readonly local: boolean;
  /**
   * True while the device lacks a variable or a range that it has asked for, of a family that the view is computed from. Rows and
   * totals may be incomplete then. Offline it stays true. What nobody has held or read does not count.
   */
  readonly isPartial?: boolean;
}

export interface LocalOptions {
  /** Has the device compute the view: see {@link local}. */
  local?: boolean | undefined;
}

/** A {@link PagedRef} whose pages say who has computed them. */
export interface LocalPagedRef<R> extends PagedRef<R> {
  page(options?: PageOptions): LiveRef<Page<R> & Origin>;
}

/** A {@link QueryRef} whose results say who has computed them. */
export interface LocalQueryRef<R> extends QueryRef<R> {
  page(options?: PageOptions): LiveRef<Page<R> & Origin>;
  all(): LiveRef<readonly R[] & Origin>;
}

/** Returns the value inside an answer that the edge node has computed, and undefined for any other answer. */
export function computedOf(answer: Json): Json | undefined {
  const { local, value } = (answer ?? {}) as { local?: Json; value?: Json };
  return local === true ? value : undefined;
}

/** Reports whether the edge node has computed an answer before all its inputs had arrived. */
export function isPartial(answer: Json): boolean {
  return computedOf(answer) !== undefined && (answer as { partial?: Json }).partial === true;
}

/** Makes a decoder take the answers of the edge node and of the silos, and tell them apart. */
export function withOrigin<T extends object>(decode: (whole: Json) => T): (answer: Json) => T & Origin {
  return (answer) => {
    const computed = computedOf(answer);
    return Object.assign(decode(computed ?? answer), { local: computed !== undefined }, isPartial(answer) ? { isPartial: true } : {});
  };
}

/**
 * Names a view, a query or a page as the device computes it: from the variables that it holds, with the changes that wait.
 * What the device does not hold counts as empty. A client without an edge node asks the silos as usual.
 */
export function local<R>(ref: QueryRef<R>): LocalQueryRef<R>;
export function local<R>(ref: PagedRef<R>): LocalPagedRef<R>;
export function local<T extends object>(ref: LiveRef<T>): LiveRef<T & Origin>;
export function local(ref: QueryRef<unknown> | PagedRef<unknown> | LiveRef<object>): typeof ref {
  if (ref.target.local) return ref;
  if (ref.target.kind === "variable") throw new TypeError(`${ref.target.name} is a variable. Only views have the option local`);
  const target = { ...ref.target, local: true };
  if (!("page" in ref)) return { ...ref, target, decode: withOrigin(ref.decode) };
  const page = (options?: PageOptions) => local(ref.page(options));
  return "all" in ref ? { target, page, all: () => local(ref.all()) } : { target, page };
}
