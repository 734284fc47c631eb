// The entry point `@martinelli/client/editing/react`: hooks that keep a text or a list open while a component is mounted. A "handle"
// is the SharedText or SharedList that `openText` or `openList` returns. `useOpen` manages its life, and `useProperty` renders again
// when one of its properties changes.

"use client";

import { useCallback, useEffect, useRef, useState, useSyncExternalStore } from "react";

import type { Client } from "../client.js";
import { useClient, useStable } from "../context.js";
import { type MartinelliError, typed } from "../errors.js";
import { onAbort } from "../retry.js";
import type { ListRef, MovableListRef, TextRef } from "../sequences.js";
import { logError } from "../subscriptions.js";
import { type Item, openList, type SharedList, type SharedMovableList } from "./list.js";
import type { OpenOptions, Shared } from "./shared.js";
import { openText, type SharedText } from "./text.js";

/** The callbacks of the latest render are used. Without `onError`, an error goes to the nearest error boundary. */
export type HookOptions<V> = Omit<OpenOptions<V>, "signal">;

/** Keeps a text or a list open while the component is mounted. It opens it again for another login. */
function useOpen<V, R extends { target: object }, S extends Shared<V>>(
  open: (client: Client, ref: R, options: OpenOptions<V>) => Promise<S>,
  ref: R | null,
  options: HookOptions<V> = {},
): S | undefined {
  const client = useClient();
  const stable = useStable(ref);
  const [result, setResult] = useState<{ client: Client; ref: R; shared?: S; error?: MartinelliError }>();
  const latest = useRef(options);
  useEffect(() => {
    latest.current = options;
  });
  useEffect(() => {
    if (!stable) return;
    const mounted = new AbortController();
    const { signal } = mounted;
    const onRefusal = (error: MartinelliError, inserted: V) => (latest.current.onRefusal ?? logError)(error, inserted);
    const onError = (error: MartinelliError) => {
      if (signal.aborted || error.code === "Closed") return;
      setResult(undefined);
      if (error.code === "SessionChanged") begin();
      else if (latest.current.onError) latest.current.onError(error);
      else setResult({ client, ref: stable, error });
    };
    const opened = (shared: S) => {
      onAbort(signal, () => shared.close());
      if (!signal.aborted) setResult({ client, ref: stable, shared });
    };
    const begin = () => void open(client, stable, { signal, onError, onRefusal }).then(opened, (error: unknown) => onError(typed(error)));
    begin();
    return () => {
      mounted.abort();
      setResult(undefined);
    };
  }, [client, stable, open]);
  if (result?.client !== client || result.ref !== stable) return undefined;
  if (result.error) throw result.error;
  return result.shared;
}

/** Returns a property of an open text or list, such as `unsaved` or `canUndo`, and renders again when it changes. */
export function useProperty<S extends Pick<Shared<unknown>, "subscribe">, K extends keyof S>(
  shared: S | undefined,
  name: K,
): S[K] | undefined {
  const subscribe = useCallback((changed: () => void) => shared?.subscribe(changed) ?? (() => undefined), [shared]);
  return useSyncExternalStore(
    subscribe,
    () => shared?.[name],
    () => undefined,
  );
}

/** Returns an open text, or undefined while it loads. Edits do not render again, so it suits an editor that draws itself. */
export function useSharedText(ref: TextRef | null, options?: HookOptions<string>): SharedText | undefined {
  return useOpen(openText, ref, options);
}

/** A value and its handle. Both are undefined while it loads, and for a null reference. */
export type Opened<T, S> = [value: T, shared: S] | [value: undefined, shared: undefined];

/** Returns the value of a text and its handle, and renders again when it changes. */
export function useText(ref: TextRef | null, options?: HookOptions<string>): Opened<string, SharedText> {
  const text = useSharedText(ref, options);
  return [useProperty(text, "value"), text] as Opened<string, SharedText>;
}

type Items<E> = readonly Item<E>[];

/** Returns the items of a list and its handle, and renders again when they change. */
export function useList<E>(ref: MovableListRef<E> | null, options?: HookOptions<readonly E[]>): Opened<Items<E>, SharedMovableList<E>>;
export function useList<E>(ref: ListRef<E> | null, options?: HookOptions<readonly E[]>): Opened<Items<E>, SharedList<E>>;
export function useList<E>(ref: ListRef<E> | null, options?: HookOptions<readonly E[]>): Opened<Items<E>, SharedList<E>> {
  const list = useOpen(openList<E>, ref, options);
  return [useProperty(list, "items"), list] as Opened<Items<E>, SharedList<E>>;
}
