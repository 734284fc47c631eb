// The entry point `@martinelli/client/friends`. Friends are other users whose browsers exchange changes with this one directly, by
// WebRTC. Two browsers connect in a "meeting": one makes an invitation, and the users pass its text, and the reply, to each other. The
// edge node in the browser does the work. These functions only send it requests through the offline store (offline/tab.ts).

import { ownPrefix } from "../offline/messages.js";
import { Tab } from "../offline/tab.js";
import type { OfflineStore } from "../offline/types.js";
import type { Source } from "../store.js";
import type { LiveRef } from "../variables.js";

export { relay } from "./relay.js";

/** One side of an invitation between two browsers. */
export interface Meeting {
  /**
   * The text that the other device must pass to `accept`: the invitation, or the reply to it. It is empty if that device needs nothing
   * more.
   */
  readonly text: string;
  /** Resolves with the other's principal when the two are connected, or with "" for a device of this user. Nobody has to await it. */
  readonly connected: Promise<string>;
  /** Withdraws the invitation, or ends the connection that it has made. */
  end(): void;
}

/** The other users whose devices are connected, sorted. Read and watch it like a variable. */
export const Friends: LiveRef<readonly string[]> = {
  target: { kind: "variable", name: `${ownPrefix}friends` },
  decode: (whole) => whole as string[],
};

/** Holds variables and ranges of keys, and exchanges them with friends until `unshare`. The first time, this requires a silo. */
export async function share(store: OfflineStore, ...refs: Source[]): Promise<void> {
  await tabOf(store).request({ op: "share", targets: refs.map(({ target }) => target) });
}

/** Stops exchanging variables and ranges with friends. They stay held. */
export async function unshare(store: OfflineStore, ...refs: Source[]): Promise<void> {
  await tabOf(store).request({ op: "unshare", targets: refs.map(({ target }) => target) });
}

/** Creates an invitation for one other browser. It lasts for ten minutes, needs no silo, and gives no rights. */
export function invite(store: OfflineStore): Promise<Meeting> {
  return meet(store, "invite", "");
}

/** Takes another browser's invitation, or the reply to one of this browser. The text may be among other words. */
export function accept(store: OfflineStore, text: string): Promise<Meeting> {
  return meet(store, "accept", text);
}

function tabOf(store: OfflineStore): Tab {
  if (store instanceof Tab) return store;
  throw new TypeError("Friends require the edge node. Give createClient the option offline, and pass client.offline");
}

async function meet(store: OfflineStore, op: "invite" | "accept", pasted: string): Promise<Meeting> {
  const tab = tabOf(store);
  const { key, text } = (await tab.request({ op, key: pasted })) as { key: string; text: string };
  const connected = tab.request({ op: "met", key }) as Promise<string>;
  connected.catch(() => undefined);
  // A meeting that cannot be ended has ended already.
  return { text, connected, end: () => void tab.request({ op: "part", key }).catch(() => undefined) };
}
