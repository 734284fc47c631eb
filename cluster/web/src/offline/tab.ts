// `client.offline`, which is also the client's Store. It sends reads, watches and writes to the "node", the edge node in the browser.
// That runs in the "host", one worker for all tabs, which the Line (line.ts) finds. The "thin store" (../thin.ts) asks the silos
// directly. It serves while the node loads, if the node cannot run, and for what the node cannot show.
//
// Each watched target has a Topic (topic.ts). Writes show at once, queue in `#writes`, and go to the host one at a time. A value or an
// edit is "ahead" if it may rest on data that the node's copy lacks. The node then "overtakes" first: it fetches what the silos have.
//
// A write goes through these steps:
//
//  1. `#editOf` decides whether it is ahead. It joins the queue, and the topics show it on top, as a "layer".
//  2. When it is first in the queue and ahead, `#catchUp` has the node overtake.
//  3. `#sendWrite` "freezes" its topics, so that they take no more values from the thin store. Those might contain it
//     too. It then sends the write with the next number.
//  4. If the host ends, `requests` repeats the write at the next host. The node stores the number with the change, so it
//     makes the write once.
//  5. After the answer the write leaves the queue. The topics keep its layer until the node's next value.
//
// A topic `changesOver` while it shows the thin store's value, and the node has yet to take over. A change `undoes` if
// it removes elements, updates fields or sets a flag, which affects only what the copy has. It `counts` if it adds to a counter or takes
// from one. Names with `ownPrefix` stand for the node's own state, which no silo has. A `local` target is computed by
// the node.

import type { Json } from "../codec.js";
import { fromProblem, MartinelliError, notify } from "../errors.js";
import type { DeviceFiles } from "../files/device.js";
import { sourceOf, type Target } from "../protocol.js";
import { type CallOptions, sleep } from "../retry.js";
import { type Change, counts, type Source, type Store } from "../store.js";
import type { VariableRef } from "../variables.js";
import { Clearing } from "./clearing.js";
import type { Line } from "./line.js";
import { type Ask, type FromHost, idOf, isIgnored, type NodeStatus, ownPrefix } from "./messages.js";
import { bounded, Requests, type Work } from "./requests.js";
import { Topic, type Watcher } from "./topic.js";
import { type Group, loading, type OfflineStatus, type OfflineStore, type Refusal } from "./types.js";
import { layerOf } from "./value.js";
import { type Edit, missingTheirElements, undoes, type Write, Writes } from "./writes.js";

function closedError(): MartinelliError {
  return new MartinelliError({
    code: "Closed",
    message: "The client was closed, or its database was erased. Create a new client",
    fate: "not-run",
  });
}

function staleError(): MartinelliError {
  const message =
    "The offline copy lacks what this change removes or updates, or is older than what was shown. Repeat it when the node is online";
  return new MartinelliError({ code: "NotHeld", message, fate: "not-run" });
}

function leftError(): MartinelliError {
  const message = "The page was left while this change was being stored. Read before you repeat it";
  return new MartinelliError({ code: "Unknown", message, fate: "unknown" });
}

/** Reports whether only a silo can serve a target. The node serves pages only of queries that it computes itself. */
function needsSilo({ kind, local }: Target): boolean {
  return kind === "query" && !local;
}

/** Returns the targets to hold. Holding a query means holding its source. */
function targetsOf(refs: Source[]): Target[] {
  return refs.map(({ target }) => sourceOf(target));
}

/** The offline store as one tab sees it. All its I/O goes through its Line and the thin store. */
export class Tab implements OfflineStore {
  readonly #thin: Store;
  /** Open texts and lists use it too. */
  readonly requests: Requests;
  readonly #timeout: number | undefined;
  readonly #life = new AbortController();
  readonly #topics = new Map<string, Topic>();
  readonly #listeners = new Set<(status: OfflineStatus) => void>();
  /** Only the first write is sent at a time. So one number in the database tells the next host which writes were made. */
  readonly #writes = new Writes();
  /**
   * The targets that this tab has asked the node to hold or share. They are sent again to a node with a new database, once it has reached a
   * silo.
   */
  readonly #kept = { hold: new Map<string, Target>(), share: new Map<string, Target>() };
  readonly #clearing = new Clearing();
  /** The database is new, or the node had failed, and `#kept` has not been sent again yet. */
  #lacksKept = false;
  #lastWrite = 0;
  #isCatchingUp = false;
  /** How many writes are in progress in the thin store for lack of a node. If a node comes up after all, its writes wait for them. */
  #thinWrites = 0;
  /** The status of the last host. */
  #node: NodeStatus | undefined;
  #hasHost = false;
  /** Why no host is to be expected. */
  #failure: MartinelliError | undefined;
  status = loading;
  readonly user: string | undefined;
  /** The user's saved files and copies of files. They count in the status, but the node knows nothing of them. */
  readonly files: DeviceFiles | undefined;

  constructor(thin: Store, line: Line, timeout?: number, user?: string, files?: DeviceFiles) {
    this.user = user;
    this.files = files;
    files?.listen(() => this.#filesChanged());
    if (files) files.onLost = (uploads) => this.#clearing.lose(uploads);
    this.#thin = thin;
    this.#timeout = timeout;
    this.requests = new Requests(line);
    line.open(
      {
        message: (message) => this.#receive(message),
        down: (error) => this.#down(error),
        returned: () => this.#returned(),
        erased: () => this.#close(closedError()),
      },
      this.#life.signal,
    );
  }

  async read(source: Source, options?: CallOptions): Promise<Json> {
    this.#checkOpen();
    const { target } = source;
    const isOwn = target.name.startsWith(ownPrefix);
    if (isOwn) return this.#ask({ op: "read", target }, options);
    if (needsSilo(target) || this.#failure) return this.#thin.read(source, options);
    // No node has answered yet, or its copy may be older than what this tab has shown. Take the first value of a watch.
    if (!this.#node || this.#topics.get(idOf(target))?.isAhead) {
      return bounded(this.#limits(options), (onValue, onError) => {
        const stop = this.#watch(source, { onValue, onError, onMissing: onError });
        return () => {
          stop();
          return "not-run";
        };
      });
    }
    try {
      const answer = await this.#ask({ op: "read", target }, options);
      // The silos answer instead if the node is too old for the request, or was built without this type of variable.
      if (!isIgnored(target, answer)) return answer;
    } catch (error) {
      const isUnsupported = error instanceof MartinelliError && error.code === "Unsupported";
      if (target.local || !isUnsupported) throw error;
    }
    return this.#thin.read(source, options);
  }

  watch(source: Source, onValue: (whole: Json) => void, onError: (error: MartinelliError) => void): () => void {
    if (this.#life.signal.aborted) {
      onError(closedError());
      return () => undefined;
    }
    return needsSilo(source.target) ? this.#thin.watch(source, onValue, onError) : this.#watch(source, { onValue, onError });
  }

  write(source: Source, change: Change, options?: CallOptions): Promise<void> {
    if (change.parts && !this.#life.signal.aborted) return this.#thin.write(source, change, options); // Only silos have such variables.
    return this.#write([[source, change]], options);
  }

  async group(make: (group: Group) => undefined, options?: CallOptions): Promise<void> {
    const changes: [Source, Change][] = [];
    const variable = <W>(ref: VariableRef<unknown, W>) =>
      ref.writer((change) => {
        if (Object.isFrozen(changes)) throw new TypeError("The group has ended. Make its changes inside its function");
        changes.push([ref, change()]);
        return Promise.resolve();
      });
    const result = (make as (group: object) => unknown)({ variable });
    Object.freeze(changes);
    if (result instanceof Promise) throw new TypeError("The function of a group must not be async. Read before the group");
    if (changes.length > 0) await this.#write(changes, options);
  }

  onStatus(listener: (status: OfflineStatus) => void): () => void {
    const own = (status: OfflineStatus) => listener(status);
    this.#listeners.add(own);
    return () => this.#listeners.delete(own);
  }

  hold(...refs: Source[]): Promise<void> {
    return this.#command({ op: "hold", targets: targetsOf(refs) });
  }

  create(...refs: Source[]): Promise<void> {
    return this.#command({ op: "create", targets: targetsOf(refs) });
  }

  release(...refs: Source[]): Promise<void> {
    return this.#command({ op: "release", targets: targetsOf(refs) });
  }

  flush(options?: CallOptions): Promise<void> {
    return this.#clearing.check(Promise.all([this.#flush(options), this.#flushFiles(options)]));
  }

  async #flushFiles(options?: CallOptions): Promise<void> {
    const { files } = this;
    if (!files) return;
    await files.refresh(); // Another tab may have just saved a file.
    const saved = new Set(files.waiting.map(({ version }) => version));
    if (saved.size === 0) return;
    await bounded(this.#limits(options), (resolve, reject) => {
      const stop = files.listen(() => {
        if (files.waiting.some(({ version }) => saved.has(version))) return;
        stop();
        if (files.life.aborted) reject(closedError());
        else resolve(null);
      });
      return () => {
        stop();
        return "not-run";
      };
    });
  }

  /** A client gets statuses from its files only if it has uploads, or if their database fails. */
  #filesChanged(): void {
    const hasUploads = this.files?.waiting.length || this.status.pending !== (this.#node?.pending ?? 0);
    const isErrorNew = !this.#node?.storage && this.status.storageError !== this.#ownStorageError();
    if (hasUploads || isErrorNew) this.#tellStatus();
  }

  /** Returns the storage error to show if the node has none. */
  #ownStorageError(): MartinelliError | undefined {
    return this.#clearing.loss ?? this.files?.error;
  }

  async #flush(options?: CallOptions): Promise<void> {
    if (this.#writes.first) await this.#write([], this.#limits(options)); // An empty write ends after all queued writes.
    await this.#ask({ op: "flush" }, options);
  }

  async drain(options?: CallOptions): Promise<void> {
    try {
      await this.#flush(options);
    } catch (error) {
      if (!this.#failure) throw error; // Without a node there is nothing to wait for.
    }
  }

  redo(...refusals: Refusal[]): Promise<void> {
    return this.#command({ op: "redo", refusals: refusals.map(({ id }) => id) });
  }

  dismiss(...refusals: Refusal[]): Promise<void> {
    return this.#command({ op: "dismiss", refusals: refusals.map(({ id }) => id) });
  }

  handBack(): Promise<void> {
    return this.#command({ op: "handBack" });
  }

  async startOver(): Promise<void> {
    // Handle the files first, because uploads are sent as soon as the node is online.
    if (["WentBack", "OtherCluster"].includes(this.status.error?.code ?? "")) await this.files?.startOver();
    await this.#command({ op: "startOver" });
  }

  close(): void {
    this.#close();
  }

  /** Closes the store. Watchers receive the error, if there is one. */
  #close(error?: MartinelliError): void {
    this.#life.abort();
    this.files?.close();
    for (const topic of this.#topics.values()) {
      topic.failReaders(closedError());
      topic.end(error);
    }
    this.#down(closedError());
  }

  #checkOpen(): void {
    if (this.#life.signal.aborted) throw closedError();
  }

  #limits(options?: CallOptions): CallOptions {
    return { signal: options?.signal, timeout: options?.timeout ?? this.#timeout };
  }

  /** Asks the node without a time limit: it may have to wait for downloads of any size, or for people. */
  async request(ask: Ask): Promise<Json> {
    // A hold that fails because the node has not loaded is repeated once the node has loaded. So holds and releases are recorded before
    // they are sent.
    const isNotedFirst = ask.op === "hold" || ask.op === "release";
    if (isNotedFirst) this.#keep(ask);
    const answer = await this.#ask(ask, { timeout: Infinity });
    if (!isNotedFirst) this.#keep(ask);
    return answer;
  }

  #keep(ask: Ask): void {
    const { hold, share } = this.#kept;
    for (const target of "targets" in ask ? ask.targets : []) {
      const id = idOf(target);
      if (ask.op === "release") hold.delete(id);
      else if (ask.op !== "unshare") hold.set(id, target);
      if (ask.op === "share") share.set(id, target);
      else if (ask.op === "release" || ask.op === "unshare") share.delete(id);
    }
  }

  /** Sends `#kept` again. It asks for each target alone, because the silos may refuse one by now. A read of that target reports that. */
  #keepAgain(): void {
    this.#lacksKept = false;
    for (const op of ["hold", "share"] as const) {
      for (const target of this.#kept[op].values()) this.requests.begin({ op, targets: [target] }, { end: () => undefined });
    }
  }

  async #command(ask: Ask): Promise<void> {
    await this.request(ask);
  }

  async #ask(ask: Ask, options?: CallOptions): Promise<Json> {
    if (this.#failure) throw this.#failure;
    return bounded(this.#limits(options), (resolve, reject) => {
      const stop = this.requests.begin(ask, {
        end: (error, json) => (error ? reject(error) : resolve(JSON.parse(json || "null") as Json)),
      });
      return () => {
        stop();
        return "not-run";
      };
    });
  }

  #watch(source: Source, watcher: Watcher): () => void {
    const id = idOf(source.target);
    const known = this.#topics.get(id);
    if (known) return known.add(watcher);
    const topic: Topic = new Topic(source, {
      thin: this.#thin,
      requests: this.requests,
      unsaved: () => this.#writes.of(id),
      inDoubt: () => this.#writes.first?.state === "repeated" && this.#writes.first.edits.some((edit) => edit.id === id),
      isAlone: () => this.#failure !== undefined,
      ended: () => this.#topics.get(id) === topic && this.#topics.delete(id),
    });
    this.#topics.set(id, topic);
    const stop = topic.add(watcher);
    // A local view waits for the node: the silos' rows lack the pending changes, and include data that the device does not hold.
    if (this.#failure || (!this.#node && !source.target.local)) topic.watchThin();
    return stop;
  }

  async #write(changes: [Source, Change][], options: CallOptions = {}): Promise<void> {
    this.#checkOpen();
    if (typeof options.idempotencyKey === "string") {
      const message = "The edge node takes no idempotency key. Leave it out";
      throw new MartinelliError({ code: "Unsupported", message, fate: "not-run" });
    }
    const edits = changes.map(([source, change]) => this.#editOf(source, change));
    if (this.#failure) return this.#writeThin({ edits, options }, this.#failure);
    const queue: Work = (resolve, reject) => {
      const write: Write = { edits, options, state: "queued", resolve, reject };
      this.#writes.add(write);
      this.#queueChanged(write);
      return () => {
        // At a timeout or a cancellation, only a write that no host has got can be rolled back.
        if (write.state !== "queued") return "unknown";
        this.#remove(write);
        return "not-run";
      };
    };
    // Changes wait for a new database, unless they have a timeout of their own. A flush does not.
    await bounded(this.#limits(options), queue, options.timeout === undefined && edits.length > 0 ? this.#clearing.sleep : sleep);
  }

  /** Creates the edit for a change, and decides whether the node must catch up with the silos before it gets the edit. */
  #editOf(source: Source, change: Change): Edit {
    const id = idOf(source.target);
    // The user may have acted on a silo's value. An increment does not depend on that value.
    const wasShown = !counts(change) && this.#topics.get(id)?.changesOver;
    // A tab does not know which variables a view is made of.
    const mayBeInView = undoes(change) && [...this.#topics.values()].some((topic) => !topic.isVariable && topic.changesOver);
    const layer = layerOf(source, change);
    // The page may know an element from a query or a call.
    const mayBeLacking = undoes(change) && !this.#topics.get(id)?.holds(layer);
    return { ...layer, id, source, isAhead: wasShown || mayBeInView || mayBeLacking };
  }

  /**
   * Brings the node's copy up to date for the writes that are queued now. A removal from an older copy would remove nothing.
   * So without a silo, those that the copy cannot make fail.
   */
  #catchUp({ id, source }: Edit): void {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    const writes = new Map(this.#writes.of(id));
    const finish = (stale: Write[] = []) => {
      for (const write of stale.filter(({ state }) => state === "queued")) {
        write.reject(staleError());
        this.#remove(write);
      }
      for (const edit of writes.keys()) edit.isAhead = false;
      this.#isCatchingUp = false;
      this.#sendWrite();
    };
    // The node has overtaken, or the watch has failed permanently. The writes are sent in either case.
    const proceed = () => {
      stop();
      finish();
    };
    // The node cannot overtake now. If the tab shows a silo's value, the doubtful writes fail. Otherwise a removal fails
    // only if the copy lacks its element. All other writes go on.
    const missing = () => {
      stop();
      // Positions in a text or a list would mean something else in that copy.
      const doubtful = [...writes]
        .filter(([edit]) => edit.isAhead && (undoes(edit.change) || edit.source.splice))
        .map(([, write]) => write);
      const { identify, target } = source;
      if (this.#topics.get(id)?.changesOver) {
        finish(doubtful);
      } else if (identify && doubtful.length > 0) {
        this.request({ op: "read", target })
          .then((copy) => missingTheirElements(writes, new Set((copy as Json[]).map(identify))))
          .then(finish, () => finish(doubtful));
      } else {
        finish();
      }
    };
    const stop = this.requests.begin({ op: "watch", target: source.target, overtake: true }, { value: proceed, end: proceed, missing });
    if (this.#state() === "offline") missing();
  }

  /** Makes a write through the thin store, for lack of a node. Only a single edit can go that way: a group or a flush fails. */
  async #writeThin({ edits: [edit, second], options }: Pick<Write, "edits" | "options">, failure: MartinelliError): Promise<void> {
    if (!edit || second || this.#life.signal.aborted) throw failure;
    this.#thinWrites++;
    try {
      await this.#thin.write(edit.source, edit.change, options);
    } finally {
      this.#thinWrites--;
      this.#advance();
    }
  }

  #remove(write: Write): void {
    if (this.#writes.remove(write)) this.#queueChanged(write);
  }

  #queueChanged({ edits }: Write): void {
    this.#sendWrite();
    for (const { id } of edits) this.#topics.get(id)?.show();
    this.#tellStatus();
  }

  /** Sends the first write to the host, if it can go now. */
  #sendWrite(): void {
    const write = this.#writes.first;
    if (write?.state !== "queued" || !this.#hasHost || this.#thinWrites > 0) return;
    const ahead = write.edits.find(({ isAhead }) => isAhead);
    if (ahead) {
      this.#catchUp(ahead);
      return;
    }
    write.state = "sent";
    for (const { id } of write.edits) this.#topics.get(id)?.freeze();
    const edits = write.edits.map(({ source, change }) => ({ target: source.target, change }));
    const end = (error: MartinelliError | undefined) => {
      if (error) {
        write.reject(error);
      } else {
        for (const edit of write.edits) this.#topics.get(edit.id)?.stored(edit);
        write.resolve(null);
      }
      this.#remove(write);
    };
    this.requests.begin({ op: "write", number: ++this.#lastWrite, edits }, { end });
  }

  /** Handles a message of the host. All tabs hear all answers, so the end of another tab's write can update this tab's topics. */
  #receive(message: FromHost): void {
    if (message.type === "end" && !this.requests.has(message.id)) {
      for (const { target, change } of message.stored ?? []) this.#topics.get(idOf(target))?.overheard(change);
    }
    this.requests.receive(message);
    if (message.type !== "host" && message.type !== "status") return;
    this.#node = message.status;
    this.#clearing.note(message.status);
    if (message.type === "host") {
      this.#hasHost = true;
      this.#lacksKept ||= message.status.fresh === true || this.#failure !== undefined;
      this.#failure = undefined;
    }
    if (this.#hasHost && this.#lacksKept && !message.status.offline) this.#keepAgain();
    this.#advance();
    this.#tellStatus();
  }

  /** Switches variables from the thin store to the node if that is online, and sends the next write. */
  #advance(): void {
    const isOnline = this.#hasHost && !this.#node?.offline;
    if (isOnline && this.#thinWrites === 0) for (const topic of this.#topics.values()) topic.freeze();
    this.#sendWrite();
  }

  /** Notes that the host has ended. With `failure` no other is to be expected, and writes and watches go to the thin store. */
  #down(failure?: MartinelliError): void {
    this.#hasHost = false;
    this.#failure ??= failure;
    if (this.#writes.first?.state === "sent") this.#writes.first.state = "repeated";
    if (failure) {
      this.requests.abandon(failure);
      for (const write of this.#writes.takeAll()) {
        write.state = "sent";
        this.#writeThin(write, failure).then(() => write.resolve(null), write.reject);
      }
      for (const topic of this.#topics.values()) {
        topic.watchThin();
        topic.show();
        topic.tidy();
      }
    }
    this.#tellStatus();
  }

  /** A host deletes the receipt of a tab that has left. So the write that was in progress would be made twice if it were repeated. */
  #returned(): void {
    this.#down();
    this.requests.abandonWrites(leftError());
  }

  #state(): OfflineStatus["state"] {
    if (this.#life.signal.aborted) return "closed";
    if (this.#failure) return "unavailable";
    if (!this.#hasHost) return "loading";
    if (!this.#node?.offline) return "online";
    return this.#node.connecting ? "connecting" : "offline";
  }

  #tellStatus(): void {
    const { offline, storage, waits, pending = 0, refused = 0 } = this.#node ?? {};
    const error = this.#failure ?? (offline && this.#state() === "offline" ? fromProblem(offline) : undefined);
    const { unsaved } = this.#writes;
    this.status = {
      state: this.#state(),
      error,
      storageError: storage ? fromProblem(storage) : this.#ownStorageError(),
      waits: waits || this.files?.waits,
      unsaved,
      pending: pending + (this.files?.waiting.length ?? 0),
      refused,
    };
    for (const listener of this.#listeners) notify(() => listener(this.status));
  }
}
