// The entry point `@martinelli/client/react`. Each hook wraps a method of the client (client.ts), mostly as a small store for
// `useSyncExternalStore`. References pass through `useStable` (context.ts): it keeps their identity between renders, and changes it
// with each login, so a hook subscribes again and never shows the last user's values.

"use client";

import { type DependencyList, useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";

import type { Client } from "./client.js";
import { audienceOf, useClient, useLogin, useSame, useStable } from "./context.js";
import type { MartinelliError } from "./errors.js";
import { local, type LocalOptions, type Origin } from "./local.js";
import { enter, type Peer, type Presence, type PresenceRef } from "./presence.js";
import { sourceOf } from "./protocol.js";
import type { CallOptions } from "./retry.js";
import { type FirstRows, isWhole, watchRows } from "./rows.js";
import type { GrainRef, Observer, StreamRef } from "./schema.js";
import type { Connection } from "./socket.js";
import type { ObserveOptions, OnError, StreamEvent, SubscribeOptions } from "./subscriptions.js";
import type { LiveRef, PagedRef, VariableRef } from "./variables.js";

export { MartinelliProvider, useClient, useLogin } from "./context.js";
export { useOffline, useOfflineStatus } from "./offline/react.js";
export { ErrorBoundary, type ErrorBoundaryProps, report, useLastReport } from "./problems.js";
export { type Submission, type SubmissionOptions, useSubmission } from "./submission.js";

/** A live value. Both fields are undefined while it loads. */
export interface LiveResult<T> {
  readonly value?: T | undefined;
  readonly error?: MartinelliError;
  /** Reports whether the device has computed the value. Only a local view and a query of a variable have it. */
  readonly local?: boolean;
  /** True while the device still loads inputs of a local view: see {@link Origin.isPartial}. */
  readonly isPartial?: boolean;
}

const loading: LiveResult<never> = {};
const connecting: Connection = { status: "connecting" };
const largestPage = 10_000;
/** The milliseconds after which a hook tries again, if its error may be temporary. */
const retryTime = 30_000;

/** Holds the last result of a subscription for React. */
function resultStore<T>(first: LiveResult<T>, begin: (report: (result: LiveResult<T>) => void) => (() => void) | null) {
  // With an equal snapshot, React would discard the render that has made this store, and `useChurnCheck` would not count it.
  let result = { ...first };
  return {
    get: () => result,
    subscribe: (changed: () => void) => {
      const stop = begin((next) => {
        if (next.value === result.value && next.error === result.error) return;
        result = next;
        changed();
      });
      return () => stop?.();
    },
  };
}

function resultOf<T>(ref: LiveRef<T>, value: T | undefined): LiveResult<T> {
  if (value === undefined) return loading;
  if (!ref.target.local) return { value };
  const { local, isPartial } = value as Origin;
  return isPartial ? { value, local, isPartial } : { value, local };
}

function valueOf<T>({ value, error }: LiveResult<T>): T | undefined {
  if (error) throw error;
  return value;
}

/**
 * Runs a watch. After an error it tries again with the next connection, which may be that of a new login.
 * After a temporary error, such as "OverQuota", it also does after a delay.
 */
function keepWatching<T>(client: Client, report: (result: LiveResult<T>) => void, watch: (onError: OnError) => () => void): () => void {
  let stop = watch(failed);

  function again(): void {
    stop();
    if (client.connection.status !== "closed") stop = watch(failed);
  }

  function failed(error: MartinelliError): void {
    const timer = error.retry ? setTimeout(again, retryTime) : undefined;
    const forget = client.onConnection(({ status }) => status === "online" && again());
    stop = () => {
      clearTimeout(timer);
      forget();
    };
    report({ error });
  }
  return () => stop();
}

/** Like {@link useLive}, but returns the error. */
export function useLiveResult<T>(ref: LiveRef<T> | null, options?: LocalOptions): LiveResult<T> {
  const client = useClient();
  const stable = useStable(ref && options?.local ? local(ref as LiveRef<T & object>) : ref);
  const store = useMemo(
    () =>
      resultStore<T>(
        stable ? resultOf<T>(stable, client.peek(stable)) : loading,
        (report) =>
          stable && keepWatching(client, report, (onError) => client.watch(stable, (value) => report(resultOf(stable, value)), onError)),
      ),
    [client, stable],
  );
  return useSyncExternalStore(store.subscribe, store.get, () => loading);
}

/**
 * Returns the value of a variable, a view or a page, and renders again when it changes.
 * It is undefined while it loads, and for a null reference. An error goes to the nearest error boundary.
 */
export function useLive<T>(ref: LiveRef<T> | null, options?: LocalOptions): T | undefined {
  return valueOf(useLiveResult(ref, options));
}

/** Returns the value of a variable, and the methods that change it. A write shows at once, and is rolled back if it fails. */
export function useVariable<T, W>(ref: VariableRef<T, W>): [value: T | undefined, writer: W] {
  const client = useClient();
  const stable = useSame(ref);
  return [useLive(stable), useMemo(() => client.variable(stable), [client, stable])];
}

/** Returns the methods of a grain. They stay the same between renders. */
export function useGrain<I>(ref: GrainRef<I>, { signal, timeout, idempotencyKey }: CallOptions = {}): I {
  const client = useClient();
  const stable = useSame(ref);
  return useMemo(() => client.grain(stable, { signal, timeout, idempotencyKey }), [client, stable, signal, timeout, idempotencyKey]);
}

/** Returns the first rows of a query, or undefined while they load. */
function useRows<R>(query: PagedRef<R> | null, limit: number): FirstRows<R> | undefined {
  const client = useClient();
  const store = useMemo(() => {
    const known = query && client.peek(query.page({ limit }));
    return resultStore<FirstRows<R>>(
      known && isWhole(known, limit) ? { value: known } : loading,
      (report) =>
        query && keepWatching(client, report, (onError) => watchRows(client, query, limit, (value) => report({ value }), onError)),
    );
  }, [client, query, limit]);
  return valueOf(useSyncExternalStore(store.subscribe, store.get, () => loading));
}

/** Returns the page, or the last one while it loads. Rows of another source, client or login never show. */
function useLastPage<P>(query: PagedRef<unknown> | null, page: P | undefined): P | undefined {
  const client = useClient();
  // `sourceOf` leaves out the conditions and the order. So this object stays the same while only those change.
  const source = useStable(query && { target: sourceOf(query.target) });
  const last = useRef<{ client: object; source: object; page: P }>(undefined);
  useEffect(() => {
    if (page && source) last.current = { client, source, page };
  });
  return page ?? (last.current?.client === client && last.current.source === source ? last.current.page : undefined);
}

/** The first rows of a query. */
export interface Pages<R> {
  readonly items: readonly R[];
  /** How many rows there are, or undefined before the first arrive. */
  readonly total: number | undefined;
  readonly isLoading: boolean;
  readonly hasMore: boolean;
  readonly loadMore: () => void;
  /**
   * A boolean that reports whether the device has computed the rows. Existing programs omit it in values of their own, and others read
   * it as a `boolean`. No stricter type compiles with both.
   */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- See above. usePages returns the exact type.
  readonly local?: any;
  /** True while the device still loads inputs of a local view, so that rows and totals may be incomplete. */
  readonly isPartial?: boolean;
}

/** What `usePages` returns. */
export interface PagesResult<R> extends Pages<R> {
  /** Reports whether the device has computed the rows. */
  readonly local: boolean;
  readonly isPartial: boolean;
}

/**
 * Returns the first rows of a query, live. `loadMore` adds `size` rows, up to 10,000 in all.
 * Up to 1 MiB they are watched as one page, so a row that moves never shows twice or goes missing. Beyond that they take several
 * pages, and a row that moves from one to another can do either until both have been updated.
 *
 * When the conditions or the order of a query change, the last rows stay until the new ones arrive, and `isLoading` is true.
 */
export function usePages<R>(query: PagedRef<R> | null, size?: number, options?: LocalOptions): PagesResult<R>;
/** `ReturnType` and typed mocks use the last overload, so they need not supply `local`. */
export function usePages<R>(query: PagedRef<R> | null, size?: number, options?: LocalOptions): Pages<R>;
export function usePages<R>(query: PagedRef<R> | null, size = 50, options?: LocalOptions): PagesResult<R> {
  const client = useClient();
  const ref: PagedRef<R> | null = query && options?.local ? local(query) : query;
  const stable = useStable(ref);
  const [grown, setGrown] = useState<{ client: object; query: object | null; limit: number }>();
  // What `loadMore` has added counts only for the client, query and login that it was added for.
  const limit = grown?.client === client && grown.query === stable ? grown.limit : size;
  const page = useRows(stable, limit);
  const shown = useLastPage(ref, page);
  const hasMore = shown?.next !== undefined && limit < largestPage;
  const loadMore = useCallback(() => {
    if (page && hasMore) setGrown({ client, query: stable, limit: Math.min(limit + size, largestPage) });
  }, [client, stable, page, hasMore, limit, size]);
  return {
    items: shown?.items ?? none,
    total: shown?.total,
    isLoading: query !== null && !page,
    hasMore,
    loadMore,
    local: shown?.local ?? false,
    isPartial: shown?.isPartial ?? false,
  };
}

const none: readonly never[] = [];

/** Returns the last `keep` events of a stream, oldest first. An error goes to the nearest error boundary. */
export function useEvents<E>(
  ref: StreamRef<E> | null,
  { after, keep = 1000 }: Pick<SubscribeOptions, "after"> & { keep?: number } = {},
): readonly StreamEvent<E>[] {
  const client = useClient();
  const stable = useStable(ref, after);
  const store = useMemo(() => {
    let events: readonly StreamEvent<E>[] = none;
    return resultStore<typeof events>(loading, (report) => {
      const append = (event: StreamEvent<E>) => {
        events = [...events, event].slice(-Math.max(keep, 1));
        report({ value: events });
      };
      // React may subscribe again, as when it shows a hidden tree.
      return stable && client.subscribe(stable, append, { after: events.at(-1)?.position ?? after, onError: (error) => report({ error }) });
    });
  }, [client, stable, after, keep]);
  return valueOf(useSyncExternalStore(store.subscribe, store.get, () => loading)) ?? none;
}

/**
 * Lets grains call `handlers` while the component is mounted. Calls go to the handlers of the last render.
 * A new observer is registered when one of `deps` changes, and for each login. Without `onError`, an error goes to the nearest error boundary.
 */
export function useObserver<I>(kind: Observer<I>, handlers: NoInfer<I>, options: ObserveOptions<I>, deps: DependencyList): void {
  type Handlers = Record<string, (...args: unknown[]) => void>;
  const client = useClient();
  const login = useLogin();
  const [failure, setFailure] = useState<{ error: unknown }>();
  const latest = useRef({ handlers, options });
  useEffect(() => {
    latest.current = { handlers, options };
  });
  useEffect(() => {
    if (login === undefined) return;
    const forwards: Handlers = {};
    for (const name of Object.keys(kind.methods())) {
      forwards[name] = (...args) => (latest.current.handlers as Handlers)[name]?.(...args);
    }
    return client.observe(kind, forwards as I, {
      register: (ref) => latest.current.options.register(ref),
      renew: options.renew,
      onError(error) {
        const { onError } = latest.current.options;
        if (onError) onError(error);
        else setFailure({ error });
      },
    });
    // eslint-disable-next-line react-hooks/exhaustive-deps -- the caller names what the registration depends on
  }, [client, login, kind, options.renew, ...deps]);
  if (failure) throw failure.error;
}

/**
 * Joins a room while the component is mounted. It returns the other members' values, and a function that sets this member's value or null.
 * After a change of room or login, the member has no value. Without `onError`, errors go to the console, because a page works without
 * presence.
 */
export function usePresence<V>(
  ref: PresenceRef<V> | null,
  { onError = console.error }: Pick<SubscribeOptions, "onError"> = {},
): [others: readonly Peer<V>[], set: (value: V | null) => void] {
  const client = useClient();
  const stable = useStable(ref);
  const latest = useRef(onError);
  useEffect(() => {
    latest.current = onError;
  });
  const store = useMemo(() => {
    let member: Presence<V> | undefined;
    let own: V | null = null; // The effects of children run before the subscription.
    return {
      get: () => member?.others ?? none,
      set: (value: V | null) => {
        member?.set(value);
        own = value;
      },
      subscribe: (changed: () => void) => {
        if (stable) member = enter(client, stable, { onError: (error) => latest.current(error) });
        member?.onOthers(changed);
        member?.set(own);
        // Leave at once when the user changes. Until React renders again, the member would show its value under the new login.
        const audience = audienceOf(client);
        const forget = audience?.listen(() => audience.isHidden && member?.leave());
        return () => {
          forget?.();
          member?.leave();
        };
      },
    };
  }, [client, stable]);
  return [useSyncExternalStore(store.subscribe, store.get, () => none), store.set];
}

/** Returns the state of the connection. */
export function useConnection(): Connection {
  const client = useClient();
  const subscribe = useCallback((changed: () => void) => client.onConnection(changed), [client]);
  return useSyncExternalStore(
    subscribe,
    () => client.connection,
    () => connecting,
  );
}
