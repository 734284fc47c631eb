// The sending half of an open text or list (document.ts). feed.ts is the receiving half. A write goes to the "node" (the edge node in
// the browser) if that runs, and otherwise "directly" to a silo. It stays in `writes` until it is saved or refused.
//
// "The copy" is the document's replica, and a "seed" is the secret that lets the page use its ids. A write "builds on" the ids that it
// inserts beside, moves or deletes. It is an "orphan" if the copy has lost those, as after a refusal. A deletion, an undo or a redo
// that is too large is sent in parts: the insertions first, and the deletions when those are saved.
//
// A write is "saved" when the node has stored it, or a silo has confirmed it. Joining a delta twice changes nothing, so
// a write may be repeated at either. These are the failures, and what the outbox does:
//
//  - The node lacks what a write builds on, because the page has it from a silo. The write goes directly. When the node has
//    sent a whole state, the document calls `handOver`, and the node gets the writes that still wait.
//  - A silo confirms a write, and dies before the other replicas have it. The document calls `repair` when it builds a new
//    replica, which sends such writes again.
//  - A silo refuses a batch. Batches are halved until one write is found. That write is divided if it may be, or refused.
//  - A write is an orphan. It is not sent. If it stays one for `orphanTime`, or another write is refused, it is refused.
//
// `Routes.source` says whether the copy is from a "silo" or from the "node". A delta inserts if it has `places`.

import { isTransient, MartinelliError, typed } from "../errors.js";
import { writeOf } from "../protocol.js";
import { backoff, sleep } from "../retry.js";
import { type Delta, inPieces, merged, sizeOf } from "./delta.js";
import { buildingOn, type IdSource } from "./draft.js";
import type { Routes } from "./feed.js";

/** A change of this page that is not saved yet. */
export interface Write {
  readonly change: { seed: string; delta: Delta };
  readonly idSource: IdSource;
  /** Its seed is the one for friends, which silos refuse. So the write waits for the node, even if that lags. */
  readonly needsNode: boolean;
  /** It is set if the change may be divided. All parts of one change share this list of them. */
  readonly parts?: Write[];
  /** The write is a deletion that waits until the inserting parts of its change are saved. */
  isHeld?: boolean;
  /**
   * A part that deletes is sent with this delta, which depends on the insertions of the same change. If the silos refuse an insertion
   * that the node has stored, they then refuse the deletion too.
   */
  condition?: Delta;
  /** The write goes directly to a silo, bypassing the node. */
  isDirect?: boolean;
  /** An attempt has ended without an answer. */
  inDoubt?: boolean;
  /** The time at which the write became an orphan. */
  orphaned?: number | undefined;
}

/** The document, as its outbox sees it. */
export interface Author {
  /** Reports whether the copy has all that a delta builds on. */
  supports(delta: Delta): boolean;
  saved(writes: Write[]): void;
  refused(writes: Write[], error: MartinelliError): void;
  /** The silos keep answering "Unavailable". They may have lost what the write builds on. */
  stuck(): void;
}

/** Waiting writes are sent as one request up to this many characters of JSON. */
const largestBatch = 64 << 10;
/** Above this size a divisible write is divided without trying it whole. A character takes up to 3 bytes, and limits are usually 1 MiB. */
const maxUndividedSize = 300 << 10;
/** For how many milliseconds a saved write is sent again if the next replica lacks it. */
const repairTime = 5 * 60_000;
/** For how many milliseconds an orphan waits for what it builds on, while the client is online. It is then refused. */
const orphanTime = 30_000;

/**
 * Saves the changes of one variable. Repeating one is harmless, so they wait for a connection without a time limit.
 *
 * The edge node gets each at once, in order with the tab's other writes. A silo gets one request at a time, with all that waits.
 */
export class Outbox {
  readonly #routes: Routes;
  readonly #author: Author;
  readonly #life: AbortSignal;
  /** The writes that a silo has confirmed within `repairTime`. That silo may die before the other replicas have them. */
  #recent: { write: Write; time: number }[] = [];
  #isSending = false;
  /**
   * The node has no copy of the variable. It gets no writes while others wait for a silo: it would store an insertion ahead of the
   * waiting write that the insertion builds on.
   */
  #lacksCopy = false;
  /** The limit of writes in a batch. It is halved after a refusal, until one write is found to be the cause. */
  #mostWrites = Infinity;
  writes = new Set<Write>();
  /** Resolves when the node has answered the writes so far. */
  stored: Promise<unknown> = Promise.resolve();

  constructor(routes: Routes, author: Author, life: AbortSignal) {
    this.#routes = routes;
    this.#author = author;
    this.#life = life;
  }

  /** The node, if the next write goes there. It is undefined if the write must queue behind those that wait for a silo. */
  get node(): Routes["node"] {
    return this.#isSending && (this.#routes.source !== "node" || this.#lacksCopy) ? undefined : this.#routes.node;
  }

  /** Adds a write, and sends it to the node or to a silo. */
  add(write: Write): void {
    const { node } = this;
    const { target } = this.#routes;
    this.writes.add(write);
    if (!node) {
      this.#sendDirectly(write);
      return;
    }
    this.stored = node.write({ target }, changeOf(write.change.seed, [write]), { timeout: Infinity }).then(
      () => this.#save([write]),
      (thrown: unknown) => {
        const error = typed(thrown);
        write.inDoubt ||= error.fate === "unknown";
        // The page may have the variable from the socket, while the node has no copy or an older one.
        const nodeLags =
          this.#routes.source === "silo" && (isTransient(error) || ["NotHeld", "Offline", "Unsupported"].includes(error.code));
        // A node with a new database has no copy either. It lags, unless the page too has lost what the write builds on.
        const lacksCopy = error.code === "NotHeld" && this.#isSupported(write);
        this.#lacksCopy ||= lacksCopy;
        if (nodeLags || lacksCopy || (write.inDoubt && !this.#routes.node)) this.#sendDirectly(write);
        else if (!this.#divide(write, error)) this.refuse([write], error);
      },
    );
  }

  /** Adds a deletion, an undo or a redo. It is divided if it is too large, because the user cannot make it in smaller steps. */
  addDivisible(write: Write): void {
    const { delta } = write.change;
    this.#addParts(partsOf(write, sizeOf(delta) > maxUndividedSize ? inPieces(delta, largestBatch) : [delta]));
  }

  /** Reports whether any part of a write is neither saved nor refused. */
  has(write: Write): boolean {
    return (write.parts ?? [write]).some((part) => this.writes.has(part));
  }

  /** Passes all writes that are waiting for a silo to the node. */
  handOver(): void {
    this.#lacksCopy = false;
    for (const write of this.direct()) this.add(Object.assign(write, { isDirect: false }));
  }

  /** Adds a write that a group carries. */
  addGrouped(write: Write, done: Promise<void>): void {
    this.writes.add(write);
    this.stored = done.then(
      () => this.#save([write]),
      (error: unknown) => this.refuse([write], typed(error)),
    );
  }

  /** Resends the writes that a silo has confirmed but that a new state lacks. */
  repair(has: (delta: Delta) => boolean): void {
    this.#forgetOld();
    const lost = this.#recent.map(({ write }) => write).filter(({ change }) => !has(change.delta));
    this.writes = new Set([...lost, ...this.writes]);
    this.#recent = this.#recent.filter(({ write }) => !this.writes.has(write));
    for (const write of lost) this.#sendDirectly(Object.assign(write, { inDoubt: true }));
  }

  /** Returns the writes that wait for a silo. */
  direct(): Write[] {
    return [...this.writes].filter(({ isDirect }) => isDirect);
  }

  /** Rolls back writes, together with the other parts of their changes that have not been passed to the node. */
  refuse(writes: Write[], error: MartinelliError): void {
    const unsent = writes.flatMap(({ parts = [] }) => parts.filter(({ isHeld, isDirect }) => isHeld === true || isDirect));
    const open = [...writes, ...unsent].filter((write) => this.writes.delete(write));
    const fate = open.some(({ inDoubt }) => inDoubt) ? "unknown" : error.fate;
    const { code, message, status, field } = error;
    if (open.length > 0) this.#author.refused(open, new MartinelliError({ code, message, status, field, fate }));
  }

  /** Splits a write that was too large into smaller writes, and reports whether that was possible. */
  #divide(write: Write, { code }: MartinelliError): boolean {
    const { delta } = write.change;
    if (code !== "TooLarge" || !write.parts || !this.writes.has(write)) return false;
    const pieces = inPieces(delta, Math.ceil(sizeOf(delta) / 4));
    if (pieces.length < 2) return false;
    const parts = partsOf(write, pieces);
    this.writes = new Set([...this.writes].flatMap((other) => (other === write ? parts : [other])));
    this.#addParts(parts);
    return true;
  }

  /** Sends insertions immediately, because later edits may depend on them, and holds back deletions, on which no edit depends. */
  #addParts(parts: Write[]): void {
    for (const part of parts) {
      if (inserts(part)) this.add(part);
      else this.writes.add(Object.assign(part, { isHeld: true }));
    }
    this.#release(parts[0]?.parts);
  }

  /** Sends the deletions of a change, if its insertions are saved. */
  #release(parts: Write[] = []): void {
    const open = parts.filter((part) => this.writes.has(part));
    if (open.some(inserts)) return;
    // The first id of each part that inserts stands for that part.
    const inserted = new Set(parts.flatMap(({ change }) => change.delta.places.slice(0, 1).map(([id]) => id)));
    for (const part of open.filter(({ isHeld }) => isHeld)) {
      if (inserted.size > 0) part.condition = buildingOn([...inserted], part.idSource);
      this.add(Object.assign(part, { isHeld: false }));
    }
  }

  /** Reports whether the copy has all that a write builds on. */
  #isSupported({ change, condition }: Write): boolean {
    return this.#author.supports(condition ? merged([change.delta, { places: condition.places }]) : change.delta);
  }

  #save(writes: Write[]): void {
    const open = writes.filter((write) => this.writes.delete(write));
    for (const { parts } of open) this.#release(parts);
    this.#author.saved(open);
  }

  #forgetOld(): void {
    while (this.#recent[0] && Date.now() - this.#recent[0].time > repairTime) this.#recent.shift();
  }

  #sendDirectly(write: Write): void {
    write.isDirect = true;
    if (!this.#isSending) void this.#sendAll();
  }

  /** Sends batches to a silo until no direct write is left. Only one such loop runs at a time. */
  async #sendAll(): Promise<void> {
    this.#isSending = true;
    for (let failures = 0, unavailableCount = 0; this.direct().length > 0 && !this.#life.aborted;) {
      // Writes also wait while the login is refused.
      const error = await this.#routes.socket.ready(this.#life).then(() => this.#sendBatch(), typed);
      this.#expireOrphans();
      if (!error) {
        failures = unavailableCount = 0;
        continue;
      }
      // At the third such answer, and at each tenth after it, have the document compare its copy with the silos.
      if (error.code === "Unavailable" && ++unavailableCount % 10 === 3) this.#author.stuck();
      // "Lost" comes from `#sendBatch` when no write can be sent now. No silo has failed, so the delay stays short.
      await sleep(backoff(error.code === "Lost" ? 2 : failures++, error), this.#life);
    }
    this.#isSending = false;
  }

  #expireOrphans(): void {
    const now = Date.now();
    const orphans = new Set(this.#routes.socket.connection.status === "online" ? this.orphans() : []);
    for (const write of this.writes) write.orphaned = orphans.has(write) ? (write.orphaned ?? now) : undefined;
    const expired = [...orphans].filter((write) => now - (write.orphaned ?? now) > orphanTime);
    if (expired.length > 0) this.refuse(expired, orphaned());
  }

  /** Returns the direct writes that depend on ids which the replica no longer has. */
  orphans(): Write[] {
    return this.direct().filter((write) => !this.#isSupported(write));
  }

  /** Sends one batch. It returns an error if the caller should pause before the next attempt. */
  async #sendBatch(): Promise<MartinelliError | undefined> {
    const batch = this.#nextBatch();
    if (!batch[0]) return orphaned();
    const change = changeOf(batch[0].change.seed, batch);
    const certain = batch.filter(({ inDoubt }) => !inDoubt);
    try {
      this.#routes.checkSession();
      // The document may end while this request is in progress. Its refusal must then have the fate "unknown".
      for (const write of certain) write.inDoubt = true;
      await this.#routes.socket.send(writeOf(this.#routes.target, change), this.#life);
    } catch (thrown) {
      const error = typed(thrown);
      for (const write of certain) write.inDoubt = error.fate === "unknown";
      // The next build of the silo may have the variable.
      if (isTransient(error) || error.code === "NotFound" || error.code === "Unsupported") return error;
      this.#mostWrites = Math.floor(batch.length / 2) || Infinity;
      if (batch.length === 1 && !this.#divide(batch[0], error)) this.refuse(batch, error);
      return undefined;
    }
    this.#forgetOld();
    for (const write of batch) this.#recent.push({ write, time: Date.now() });
    this.#mostWrites++; // The limit grows again, because no single write may have caused the refusal.
    this.#save(batch);
    return undefined;
  }

  /** Returns the oldest direct writes that can go to a silo now. A request has one seed, so another seed ends the batch. */
  #nextBatch(): Write[] {
    const batch: Write[] = [];
    let size = 0;
    for (const write of this.direct()) {
      if (!this.#isSupported(write) || (write.needsNode && this.#routes.node)) continue;
      size += JSON.stringify(write.change.delta).length;
      if (batch[0] && (size > largestBatch || write.change.seed !== batch[0].change.seed)) break;
      if (batch.push(write) === this.#mostWrites) break;
    }
    return batch;
  }
}

/** Returns what is sent for writes of one seed. */
function changeOf(seed: string, writes: Write[]): Write["change"] {
  return { seed, delta: merged(writes.flatMap(({ change, condition = {} }) => [change.delta, condition])) };
}

/** Makes a write of each piece, and adds those to the parts of the change. */
function partsOf({ change: { seed }, idSource, needsNode, inDoubt = false, parts = [] }: Write, pieces: Delta[]): Write[] {
  const added = pieces.map((delta) => ({ change: { seed, delta }, idSource, needsNode, inDoubt, parts }));
  parts.push(...added);
  return added;
}

function inserts({ change }: Write): boolean {
  return change.delta.places.length > 0;
}

function orphaned(): MartinelliError {
  const message = "The edit builds on an insertion that the silos do not have. Make it again";
  return new MartinelliError({ code: "Lost", message, fate: "not-run" });
}
