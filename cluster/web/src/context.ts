// What all React hooks of this package build on: the context that provides the client, and hooks that keep the identity of a reference
// between renders. They follow the client's Audience (audience.ts), which says when the user may have changed, so that hooks drop the
// last user's values. Applications import the public parts from react.ts.

import { createContext, createElement, type ReactNode, useContext, useMemo, useSyncExternalStore } from "react";

import type { Audience } from "./audience.js";
import { useChurnCheck } from "./churn.js";
import { type Client, socketKey } from "./client.js";
import type { Socket } from "./socket.js";

const ClientContext = /* @__PURE__ */ createContext<Client | undefined>(undefined);

/** Gives a client to the hooks below it. Create the client once, outside of components. */
export function MartinelliProvider({ client, children }: { client: Client; children?: ReactNode }): ReactNode {
  return createElement(ClientContext.Provider, { value: client }, children);
}

/** Returns the provider's client. */
export function useClient(): Client {
  const client = useContext(ClientContext);
  if (!client) throw new Error("There is no client. Put <MartinelliProvider client={client}> around this component");
  return client;
}

/**
 * Returns a number that changes when the user may have changed, and undefined while nothing may show.
 * As the `key` of an error boundary, it lets the next user try again.
 */
export function useLogin(): number | undefined {
  const audience = audienceOf(useClient());
  return useSyncExternalStore(
    audience?.listen ?? never,
    () => (audience?.isHidden ? undefined : (audience?.turn ?? 0)),
    () => 0,
  );
}

/** Returns the Audience of a client. A fake client in an application's test has none. */
export function audienceOf(client: Client): Audience | undefined {
  return (client[socketKey] as Socket | undefined)?.audience;
}

const never = () => () => undefined;

/**
 * Like {@link useSame}, for hooks that show values. It returns a new object for each login, and null while nothing may show.
 * It throws if every render has another reference, or another `option` for which the hook would load again.
 */
export function useStable<R extends { target: object } | null>(ref: R, option?: string | number | bigint): R | null {
  const same = useSame(ref);
  const login = useLogin();
  const isPaused = useChurnCheck(JSON.stringify([ref?.target, String(option)]));
  return useMemo(() => (login === undefined || !same || isPaused ? null : { ...same }), [same, login, isPaused]);
}

/** Keeps one reference while renders make new ones that name the same thing. */
export function useSame<R extends { target: object } | null>(ref: R): R {
  // eslint-disable-next-line react-hooks/exhaustive-deps -- the target is the reference's identity
  return useMemo(() => ref, [JSON.stringify(ref?.target)]);
}
