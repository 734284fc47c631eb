// The public types of the offline store, which Tab (tab.ts) implements. The "node" is the edge node in the browser: it keeps copies of
// variables, and the changes that wait for the silos, in a database. `Pending`, `Refusals` and `keysOf` look like references to
// variables, but their names begin with `ownPrefix`, and the node answers them itself.

import type { Json } from "../codec.js";
import { fromProblem, type MartinelliError, type Problem } from "../errors.js";
import type { CallOptions } from "../retry.js";
import type { Source, Store } from "../store.js";
import type { LiveRef, VariableRef } from "../variables.js";
import { ownPrefix } from "./messages.js";

export interface OfflineStatus {
  /**
   * - `"loading"`: the node starts, or moves to another tab. Writes show at once, and wait for it.
   * - `"connecting"`: it runs, and makes its first attempt to reach a silo.
   * - `"online"`, `"offline"`: it runs, with a silo or without.
   * - `"unavailable"`: it cannot run. The client works as it does without the option `offline`.
   * - `"closed"`: the client was closed, or its database was erased.
   */
  readonly state: "loading" | "connecting" | "online" | "offline" | "unavailable" | "closed";
  /** Why the node is offline or unavailable. */
  readonly error?: MartinelliError | undefined;
  /**
   * Why copies cannot be stored now. They are kept in memory meanwhile.
   * The code is "NoStorage" if that concerns files, as in a private window of Safari.
   * Otherwise it is "Lost" once changes have gone with a deleted database, until the client closes. `data.changes` counts them.
   */
  readonly storageError?: MartinelliError | undefined;
  /** Why a change or a saved file has not been pushed, a variable is not shared, or data from a friend is not shown. */
  readonly waits?: string | undefined;
  /** How many writes of this tab are not in the database yet. They may be lost if the tab closes. */
  readonly unsaved: number;
  /** How many changes and saved files of all tabs wait on the device for the silos. */
  readonly pending: number;
  /** How many changes are in {@link Refusals}. */
  readonly refused: number;
}

export const loading: OfflineStatus = { state: "loading", unsaved: 0, pending: 0, refused: 0 };

/** Identifies the variable that a pending change or a refusal concerns. */
export interface AboutVariable {
  readonly name: string;
  /** The text of the variable's key, or "" for a single variable. */
  readonly key: string;
  /** Reports whether this is about that variable. */
  concerns(ref: Source): boolean;
}

/** The changes of one variable that wait for the silos. */
export interface PendingChanges extends AboutVariable {
  readonly count: number;
  /** Why a silo that is connected does not take them, or "". */
  readonly waits: string;
}

/** A change that the silos have not applied, and that the node has rolled back. */
export interface Refusal extends AboutVariable {
  readonly id: string;
  /** With the fate "unknown", the silos may have applied the change after all. */
  readonly error: MartinelliError;
  /** It is the same for the changes of one group. `redo` and `dismiss` of one take them all. */
  readonly group?: string;
  /** The change has removed something, which `wrote` does not show. */
  readonly removes: boolean;
  /**
   * Returns what the change has added or written, if it concerns that variable. For an `update`, that is the record of the offline
   * copy with the refused fields. If the copy has no such record, the other fields are zero.
   */
  wrote<T>(ref: LiveRef<T>): T | undefined;
}

/** Collects the changes of a group. */
export interface Group {
  variable<W>(ref: VariableRef<unknown, W>): {
    [M in Exclude<keyof W, "take" | "change">]: W[M] extends (...args: infer A) => unknown ? (...args: A) => void : never;
  };
}

/** The type of `client.offline`. All tabs of the user share what it does. */
export interface OfflineStore extends Store {
  readonly status: OfflineStatus;
  /** Reports each change of `status`, until the returned function is called. */
  onStatus(listener: (status: OfflineStatus) => void): () => void;
  /** Keeps variables and views in the database and up to date, until `release`. It fails with "NotHeld" offline if a copy is missing. */
  hold(...refs: Source[]): Promise<void>;
  /** Holds variables with new keys. They begin empty, so they can be read at once, also offline. */
  create(...refs: Source[]): Promise<void>;
  /** Deletes copies. Their pending changes are still pushed. What a tab watches is fetched again. */
  release(...refs: Source[]): Promise<void>;
  /** Makes changes that are stored, authorized and applied all or none. The function must not be async. */
  group(make: (group: Group) => undefined, options?: CallOptions): Promise<void>;
  /**
   * Waits until the silos have applied or refused all changes and saved files so far. It fails once with "Lost" if some went with a
   * deleted database.
   */
  flush(options?: CallOptions): Promise<void>;
  /** Makes refused changes again. It skips those that are no longer in {@link Refusals}. */
  redo(...refusals: Refusal[]): Promise<void>;
  /** Takes changes out of {@link Refusals}. */
  dismiss(...refusals: Refusal[]): Promise<void>;
  /** After the error "WentBack", resubmits the changes in this database that the silos lack. */
  handBack(): Promise<void>;
  /** After "WentBack" or "OtherCluster", takes the silos' state as it is. Pending changes and saved files become refusals. */
  startOver(): Promise<void>;
}

function about<T extends { name: string; key: string }>(fields: T): T & AboutVariable {
  return { ...fields, concerns: ({ target }) => target.name === fields.name && (target.key ?? "") === fields.key };
}

type SentRefusal = Omit<Refusal, "error" | "wrote" | "concerns"> & { problem: Problem; value?: Json };

function refusalOf({ problem, value, ...fields }: SentRefusal): Refusal {
  const refusal = about(fields);
  return {
    ...refusal,
    error: fromProblem(problem),
    wrote: (ref) => (refusal.concerns(ref) && value !== undefined ? ref.decode(value) : undefined),
  };
}

/** What waits for the silos, by variable. Read and watch it like a variable. */
export const Pending: LiveRef<readonly PendingChanges[]> = {
  target: { kind: "variable", name: `${ownPrefix}pending` },
  decode: (whole) => (whole as Omit<PendingChanges, "concerns">[]).map(about),
};

/** The refused changes, oldest first. Read and watch it like a variable. They stay until `redo` or `dismiss`. */
export const Refusals: LiveRef<readonly Refusal[]> = {
  target: { kind: "variable", name: `${ownPrefix}refusals` },
  decode: (whole) => (whole as unknown as SentRefusal[]).map(refusalOf),
};

/** The keys of a family that begin with a prefix, sorted. A watch waits until you hold it, which holds their variables too. */
export function keysOf(family: (key: string) => Source, prefix: string): LiveRef<readonly string[]> {
  return {
    target: { kind: "variable", name: `${ownPrefix}keys:${family(prefix).target.name}`, key: prefix },
    decode: (whole) => whole as string[],
  };
}
