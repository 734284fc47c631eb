// Lets edits of open texts and lists be part of a group: changes of a device that take effect all or none. `together` notes the group
// in a module variable while its synchronous function runs. `Document.change` calls `joinGroup` for each edit, and so finds it.

import type { Group, OfflineStore } from "../offline/types.js";
import type { Change } from "../protocol.js";
import type { Write } from "../variables.js";
import type { Routes } from "./feed.js";

/** The group whose function runs now. */
let open: { store: OfflineStore; group: Group; done: Promise<void> } | undefined;

/** Like `client.offline.group`, but the group also includes the edits that `make` makes of open texts and lists. */
export function together(store: OfflineStore, make: (group: Group) => undefined): Promise<void> {
  if (open) throw new TypeError("Groups do not nest. Use the outer one");
  let settle!: (result: Promise<void>) => void;
  const done = new Promise<void>((resolve) => (settle = resolve));
  const collect = (group: Group) => {
    open = { store, group, done };
    try {
      // eslint-disable-next-line @typescript-eslint/no-confusing-void-expression -- the group refuses a promise
      return make(group);
    } finally {
      open = undefined;
    }
  };
  settle(store.group(collect, { timeout: Infinity }));
  return done;
}

/** Gives a change to the open group, if there is one, and returns its outcome. */
export function joinGroup({ tab, target }: Routes, change: Change): Promise<void> | undefined {
  if (!open || open.store !== tab) return undefined;
  open.group.variable({ target, decode: () => null, writer: (write: Write) => ({ write }) }).write(() => change);
  return open.done;
}
