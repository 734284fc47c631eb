// The messages of the offline store. The "host" is the one worker that runs the "node" (the edge node) on the user's database (the
// "store"). All tabs talk with it over a BroadcastChannel: ToHost and FromHost. Each tab also talks with its own worker, host or not:
// ToWorker and FromWorker. Tabs of several builds share a channel, so a field never changes its meaning.
import type { Json } from "../codec.js";
import type { Problem } from "../errors.js";
import { computedOf } from "../local.js";
import type { Change, Target } from "../protocol.js";

export interface Edit {
  target: Target;
  change: Change;
}

/** What a tab asks of the host, which is the worker that has the store. */
export type Ask =
  | { op: "read"; target: Target }
  /** With `overtake`, the first value waits until the node has all that the silos have now. */
  | { op: "watch"; target: Target; overtake: boolean }
  /** A tab numbers its writes, and has one in progress. Several edits are a group. */
  | { op: "write"; number: number; edits: Edit[] }
  | { op: "hold" | "release" | "create" | "share" | "unshare"; targets: Target[] }
  /** The key is the text to accept, or names a meeting. */
  | { op: "invite" | "accept" | "met" | "part"; key: string }
  | { op: "redo" | "dismiss"; refusals: string[] }
  | { op: "flush" | "handBack" | "startOver" };

/** What the node reports about itself. A tab makes its OfflineStatus (types.ts) of it. */
export interface NodeStatus {
  offline?: Problem;
  /** The first attempt to reach a silo has not ended. */
  connecting?: boolean;
  storage?: Problem;
  /** The database was empty when this node opened it. */
  fresh?: boolean;
  waits?: string;
  pending: number;
  refused: number;
}

/** A host's offer to serve the tabs. `since` is when the newest tab of the host's build was opened. */
export interface Announcement {
  type: "host";
  build: string;
  since: number;
  status: NodeStatus;
}

export type FromHost =
  | Announcement
  | { type: "status"; status: NodeStatus }
  /** Ends a request. All values that follow contain the edits in `stored`, and none before does. */
  | { type: "end"; id: string; json?: string; problem?: Problem; stored?: Edit[] }
  | { type: "values"; values: { ids: string[]; json: string }[] }
  /** A watch waits for a silo, because the node has no copy. */
  | { type: "missing"; id: string; problem: Problem };

export type ToHost = { type: "ask"; tab: string; id: string; ask: Ask } | { type: "stop"; id: string };

/** A message on the store's BroadcastChannel. A hello has the host announce itself, or resign. */
export type Message = ((FromHost | ToHost) & { host: string }) | { type: "hello" } | { type: "erase" };

/** What a worker is started with. All addresses are absolute. */
export interface Settings {
  store: string;
  user: string;
  sync: string;
  /** `keep` and `maxPending` are the options of `offline()` (index.ts). Zero stands for the default. */
  keep: number;
  maxPending: number;
  wasm: string;
  loader: string;
  build: string;
  /** When the tab's page was loaded. The build of the newest tab supplies the host. */
  opened: number;
}

export type ToWorker =
  { type: "start"; settings: Settings; hasRelay: boolean } | { type: "token"; id: number; token: string; failure: string };

/** How far a worker has come: it downloads the program, opens the database, or runs the node. "storage": it has lost IndexedDB. */
export type Stage = "download" | "open" | "run" | "storage";

export type FromWorker =
  | { type: "loaded" }
  | { type: "connect"; port: MessagePort }
  | { type: "token"; id: number }
  | { type: "failed"; stage: Stage; problem: Problem };

/** The code with which a node says that the browser has deleted its database. */
export const cleared = "Cleared";

/** The prefix of names that stand for the node's own state, such as its refusals. */
export const ownPrefix = "offline:";

/** Returns a text that identifies a target, as a key for maps. */
export function idOf({ name, key, page, local, query }: Target): string {
  if (query) return JSON.stringify([name, key ?? null, local === true, query]);
  return JSON.stringify(local ? [name, key ?? null, page ?? null] : [name, key ?? ""]);
}

/** Reports whether a host of an earlier release has ignored the option `local` or the query, and has answered with the plain value. */
export function isIgnored({ local, query }: Target, answer: Json): boolean {
  return local ? computedOf(answer) === undefined : query !== undefined && Array.isArray(answer);
}
