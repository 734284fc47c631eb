import { createContext, createElement, type ReactNode, useContext, useMemo } from "react";

import type { Client } from "./client.js";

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

/** Keeps one reference while renders make new ones that name the same thing. */
export function useStable<R extends { target: object } | null>(ref: R): R {
  // eslint-disable-next-line react-hooks/exhaustive-deps -- the target is the reference's identity
  return useMemo(() => ref, [JSON.stringify(ref?.target)]);
}
