import type { Json } from "./codec.js";
import type { LiveRef, Page, QueryRef } from "./variables.js";

/** Says who has computed the rows of a view or a page. */
export interface Origin {
  /** True if the device has, from what it holds. False if the silos have. */
  readonly local: boolean;
}

export interface LocalOptions {
  /** Has the device compute the view: see {@link local}. */
  local?: boolean | undefined;
}

/** A {@link QueryRef} whose results say who has computed them. */
export interface LocalQueryRef<R> extends QueryRef<R> {
  page(...options: Parameters<QueryRef<R>["page"]>): LiveRef<Page<R> & Origin>;
  all(): LiveRef<readonly R[] & Origin>;
}

/** Returns the value inside an answer that the offline node has computed, and undefined for any other answer. */
export function computedOf(answer: Json): Json | undefined {
  const { local, value } = (answer ?? {}) as { local?: Json; value?: Json };
  return local === true ? value : undefined;
}

/**
 * Names a view, a query or a page as the device computes it: from the variables that it holds, with the changes that wait.
 * What the device does not hold counts as empty. A client without an offline node asks the silos as usual.
 */
export function local<R>(ref: QueryRef<R>): LocalQueryRef<R>;
export function local<T extends object>(ref: LiveRef<T>): LiveRef<T & Origin>;
export function local(ref: QueryRef<unknown> | LiveRef<object>): QueryRef<unknown> | LiveRef<object> {
  if (ref.target.local) return ref;
  if (ref.target.kind === "variable") throw new TypeError(`${ref.target.name} is a variable. Only views have the option local`);
  const target = { ...ref.target, local: true };
  if ("page" in ref) return { target, page: (options) => local(ref.page(options)), all: () => local(ref.all()) };
  const decode = (answer: Json) => {
    const computed = computedOf(answer);
    return Object.assign(ref.decode(computed ?? answer), { local: computed !== undefined });
  };
  return { ...ref, target, decode };
}
