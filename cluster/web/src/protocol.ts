// The messages between the client and Go's `Silo.API` (cluster/internal/front/doc.go describes them), and Link, the interface that
// http.ts and socket.ts implement. A Target names what is read, watched or written, and `requestFor` makes a Request of it.
// The edge node runs in the browser (offline/). A "page" is a part of the ordered rows of a view or a query.

import type { Json } from "./codec.js";

/** A request as the WebSocket carries it. Over HTTP its fields become the path, the query and the body. */
export interface Request {
  op: "call" | "read" | "keys" | "watch" | "write" | "publish" | "events" | "saga" | "outcome" | "observe";
  name?: string;
  key?: string | undefined;
  method?: string;
  body?: Json | undefined;
  /** The idempotency key. */
  once?: string | undefined;
  /** The key of a view whose rows are wanted. */
  group?: Json | undefined;
  size?: number | undefined;
  after?: string | undefined;
  /** The name of a saga's signal. */
  signal?: string | undefined;
  /** The round of a saga's loop that the signal is for. */
  round?: number | undefined;
  /** How many results of an iterator the silo may send ahead. */
  window?: number;
  /** Chooses the route of a read over HTTP. It is never sent. */
  isView?: boolean;
}

/** Replaces `remove` UTF-16 units or elements, from `at` on. */
export type Splice<V> = { at: number; remove: number; insert: V };

/** One message of a subscription. */
export interface Update {
  /** The whole value of a watch, a result of an iterator, or an event. */
  value?: Json;
  added?: Json[];
  removed?: Json[];
  splices?: Splice<Json>[];
  /** The position and the time of an event. */
  at?: string;
  time?: string;
  /** The reference of an observer, and later its calls. */
  ref?: Json;
  method?: string;
  args?: Record<string, Json>;
}

/** An entry of a map. */
export type Entry = { key: Json; value: Json };

/** A write of a variable. */
export type Change = {
  add?: Json[];
  remove?: Json[];
  put?: Entry[];
  /** Entries of a map that merges by field. Each value has only the fields to write. */
  update?: Entry[];
  delete?: Json[];
  increment?: Json;
  take?: Json;
  set?: Json;
  splices?: Json[];
  moves?: Json[];
  /** An edit of an open text or list. */
  delta?: Json;
  /** The whole body of a write of an `ORMap` or a struct. It is kept apart, because a field may have any of the names above. */
  parts?: Json;
};

export function writeOf(target: Target, change: Change): Request {
  return { ...requestFor("write", target), body: change.parts ?? change };
}

/** Names a variable, a view or a page of a query. */
export interface Target {
  kind: "variable" | "view" | "query";
  name: string;
  /** The text of a variable's key, or the group of a view. */
  key?: Json;
  page?: { limit: number; after?: string | undefined };
  /** The JSON of a query at run time. It has its own size and after. */
  query?: Json | undefined;
  /** Asks the edge node for the deltas of a text or a list. */
  deltas?: boolean;
  /** Asks the edge node to compute a view or a query from what it holds. Silos are not told. */
  local?: boolean;
}

/** The method of a read or a watch whose body is a query. */
export const queryMethod = "query";

/** Reports whether a target is a page of a declared query, or of a query at run time. */
export function isPage({ page, query }: Target): boolean {
  return page !== undefined || query !== undefined;
}

/** Names what a query at run time reads. Any other target stays as it is. */
export function sourceOf(target: Target): Target {
  return target.query ? { ...target, query: undefined, local: target.kind !== "variable" && target.local === true } : target;
}

export function requestFor(op: "read" | "watch" | "write", { kind, name, key, page, query }: Target): Request {
  const request = query ? { op, name, method: queryMethod, body: query } : { op, name };
  if (kind === "variable") return { ...request, key: key as string | undefined };
  return { ...request, group: key, size: page?.limit, after: page?.after, isView: true };
}

/** The principal that a connection acts as, and the cluster that it reaches. */
export interface Session {
  principal: string;
  cluster: string;
}

/** Carries requests to the silos. It never repeats one. */
export interface Link {
  /** The session of the last connection, if the link has connections. */
  readonly session?: Session | undefined;
  /** Grows when the application says that the user may have changed. */
  readonly login?: number | undefined;
  /** Waits for a connection. */
  ready?(signal: AbortSignal): Promise<void>;
  /** Makes one attempt. It rejects with a MartinelliError, also when the signal aborts. */
  send(request: Request, signal: AbortSignal): Promise<Json>;
  /** Makes one attempt of an iterator, which runs until the signal aborts. */
  iterate(request: Request, signal: AbortSignal): AsyncIterable<Json>;
}
