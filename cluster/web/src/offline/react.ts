// The React hooks of the offline store (index.ts). Applications import them from `@martinelli/client/react`.

import { useCallback, useSyncExternalStore } from "react";

import { useClient } from "../context.js";
import { loading, type OfflineStatus, type OfflineStore } from "./types.js";

/** Returns `client.offline` of the provider's client. */
export function useOffline(): OfflineStore {
  const { offline } = useClient();
  if (!offline) throw new Error("The client has no edge node. Give createClient the option offline");
  return offline as OfflineStore;
}

/** Returns the status of the edge node, and renders again when it changes. */
export function useOfflineStatus(): OfflineStatus {
  const offline = useOffline();
  const subscribe = useCallback((changed: () => void) => offline.onStatus(changed), [offline]);
  return useSyncExternalStore(
    subscribe,
    () => offline.status,
    () => loading,
  );
}
