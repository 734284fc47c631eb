// The "host" is the one worker, among those of all tabs of a user, that has the database open and runs the node (the edge node in
// WebAssembly, see program.ts). worker.ts elects it, creates a Host, and passes it the tabs' requests (messages.ts). Each request
// becomes a Task. For a watch, the node signals each change, and the host then reads the value and sends it to the tabs.
//
// When a host ends, the tabs repeat their open requests at the next one. The node stores a "receipt" for each tab, the number of its
// last write, so a repeated write is not made twice. A host is "spent" when it should close and make way for the next.
//
// `#node` sends one request to the Go side (cluster/edge/worker). Its "follow" only signals changes, "overtake" waits
// until the node has all that the silos have now, and "persist" waits until the database has all that reads return.
// Names with `ownPrefix` stand for the node's own state. The code `cleared` says that the browser has deleted the
// database: that node stores nothing more, and has its pending changes only in memory.

import type { Json } from "../codec.js";
import { queryMethod, type Target } from "../protocol.js";
import { either, sleep } from "../retry.js";
import { type Ask, cleared, type FromHost, idOf, type NodeStatus, ownPrefix, type ToHost } from "./messages.js";
import { type EdgeNode, problemOf } from "./program.js";

/** An open request of a tab. */
interface Task {
  id: string;
  tab: string;
  life: AbortController;
  /** The position that a watch of deltas has reached. */
  after?: string | undefined;
  /** The newest page of a query. The node hands it over, because a read would go through the whole source again. */
  page?: string | undefined;
}

/** The error codes that do not end a watch. It waits for a silo instead. */
const temporaryCodes = new Set(["NotHeld", "Offline", "Unavailable", "Overloaded", "OverQuota", "Unknown"]);

/** The milliseconds for which a write or a read in `#queue` may wait for a silo. It holds up all tabs meanwhile. */
const queuedTaskTime = 5000;
/** The same for taking from a bounded counter, which holds up only its own tab. */
const takeTime = 30_000;
const retryTime = 1000;
/**
 * For how many milliseconds a node without a database waits for a silo that answers, but accepts none of its changes. The tabs then
 * report a loss.
 */
const rescueTime = 20_000;

/** Returns the fields by which a request to the node names a target. */
function requestFields({ kind, name, key, page, local, query }: Target): Record<string, Json> {
  const source = key === undefined ? { name } : { name, [kind === "variable" ? "key" : "group"]: key };
  const fields = query ? { ...source, method: queryMethod, body: query } : source;
  return local ? { ...fields, local, size: page?.limit ?? null, after: page?.after ?? null } : fields;
}

/**
 * Serves an open node to all tabs.
 *
 * Writes and the sending of values run one at a time. So the order of messages tells a tab whether a value contains its write.
 */
export class Host {
  readonly #node: EdgeNode;
  readonly #post: (message: FromHost) => void;
  readonly #onGone: (tab: string, act: () => void) => void;
  readonly #life = new AbortController();
  readonly #tabs = new Set<string>();
  readonly #tasks = new Map<string, Task>();
  /** The watches whose target the node has a copy of. `#due` has those of them that must be sent a new value. */
  readonly #watches = new Map<Task, Target>();
  readonly #due = new Map<Task, Target>();
  /** The functions that wake the watches which are waiting for a copy. */
  readonly #sleepers = new Set<() => void>();
  /** The end of the chain of promises in which writes and the sending of values run. */
  #queue: Promise<unknown> = Promise.resolve();
  #isPublishing = false;
  #isConnecting = true;
  #openWrites = 0;
  #rescue: ReturnType<typeof setTimeout> | undefined;
  status: NodeStatus = { pending: 0, refused: 0 };
  /** Is called after `resign`, or when a node without a database has nothing more to push. The callback should close the host. */
  onSpent: (() => void) | undefined;

  /** `onGone` calls `act` when a tab has ended. */
  constructor(node: EdgeNode, post: (message: FromHost) => void, onGone: (tab: string, act: () => void) => void) {
    this.#node = node;
    this.#onGone = onGone;
    // Requests that fail because the node is closing stay unanswered. The tabs repeat them at the next host.
    this.#post = (message) => this.#life.signal.aborted || post(message);
  }

  async start(): Promise<void> {
    for (const tab of JSON.parse(await this.#node({ op: "tabs" })) as string[]) this.#trackTab(tab);
    const changed = () => queueMicrotask(() => void this.#tellStatus());
    this.#node({ op: "follow", name: `${ownPrefix}status` }, this.#life.signal, changed).catch(() => undefined);
    void this.#node({ op: "connect" }).then(() => {
      this.#isConnecting = false;
      changed();
    });
    await this.#tellStatus();
  }

  /** Gives way to another build. A node without a database does so only when it is spent: it has the only copy of its changes. */
  resign(): void {
    if (this.status.storage?.name !== cleared) this.onSpent?.();
  }

  async close(): Promise<void> {
    this.#life.abort();
    clearTimeout(this.#rescue);
    for (const task of this.#tasks.values()) this.#drop(task);
    await this.#queue;
    await this.#node({ op: "close" });
  }

  receive(message: ToHost): void {
    // A tab that returns from the back/forward cache repeats its requests, maybe before this host has noticed that it had left.
    const known = this.#tasks.get(message.id);
    if (known) this.#drop(known);
    if (message.type === "stop") return;

    const task = { id: message.id, tab: message.tab, life: new AbortController() };
    this.#tasks.set(task.id, task);
    this.#trackTab(task.tab);
    this.#serve(task, message.ask).catch((error: unknown) => this.#end(task, { problem: problemOf(error) }));
  }

  /** Arranges that the tasks and the receipt of a tab are deleted when the tab ends. */
  #trackTab(tab: string): void {
    if (this.#tabs.has(tab)) return;
    this.#tabs.add(tab);
    this.#onGone(tab, () => {
      this.#tabs.delete(tab);
      for (const task of this.#tasks.values()) if (task.tab === tab) this.#drop(task);
      // If this fails, the next host deletes the tab's receipt.
      this.#enqueue(() => this.#node({ op: "forget", once: tab })).catch(() => undefined);
    });
  }

  #drop(task: Task): void {
    if (this.#tasks.get(task.id) === task) this.#tasks.delete(task.id);
    this.#unwatch(task);
    task.life.abort();
  }

  #unwatch(task: Task): void {
    this.#watches.delete(task);
    this.#due.delete(task);
  }

  #end(task: Task, outcome: Omit<FromHost & { type: "end" }, "type" | "id">): void {
    this.#drop(task);
    if (this.#tasks.has(task.id)) return; // The tab has repeated the request, and waits for the answer to that.
    // The tab repeats this at the next host, which has a new database.
    if (outcome.problem?.name !== cleared) this.#post({ type: "end", id: task.id, ...outcome });
  }

  #enqueue<T>(act: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(act);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #serve(task: Task, ask: Ask): Promise<void> {
    const { signal } = task.life;
    if (ask.op === "watch") return this.#watch(task, ask.target, ask.overtake);
    if (ask.op === "write") {
      // A take (a subtraction from a bounded counter) waits for a silo. Tabs do not show it optimistically, so it can run outside the
      // queue.
      const isTake = ask.edits.every(({ change }) => change.take !== undefined);
      this.#openWrites++;
      return (isTake ? this.#write(task, ask, takeTime) : this.#enqueue(() => this.#write(task, ask, queuedTaskTime))).finally(() => {
        this.#openWrites--;
        this.#checkSpent();
      });
    }
    let json;
    if (ask.op === "read") {
      json = await this.#node({ op: "read", ...requestFields(ask.target) }, signal);
    } else {
      const body = "targets" in ask ? ask.targets.map(requestFields) : "refusals" in ask ? ask.refusals : undefined;
      json = await this.#node({ op: ask.op, body, key: "key" in ask ? ask.key : undefined }, signal);
      // A command may have changed the node's own state, or brought a copy that a watch waits for.
      this.#refresh(({ name }) => name.startsWith(ownPrefix));
      this.#wake();
      await this.#tellStatus();
    }
    await this.#node({ op: "persist" });
    this.#end(task, { json });
  }

  async #write(task: Task, { number, edits }: Ask & { op: "write" }, time: number): Promise<void> {
    const body = edits.map(({ target, change }) => ({ ...requestFields(target), body: change }));
    const outcome = await this.#node({ op: "write", once: task.tab, id: number, body }, AbortSignal.timeout(time)).then(
      () => ({ stored: edits }),
      (error: unknown) => ({ problem: problemOf(error) }),
    );
    await this.#tellStatus();
    this.#end(task, outcome);
    // The tab waits for a value even if the write has changed nothing.
    const written = new Set(edits.map(({ target }) => idOf(target)));
    this.#refresh((target) => written.has(idOf(target)));
  }

  /**
   * Follows a target until the task ends. While the node has no copy, it tells the tab so, and tries again. With `overtake`, the node
   * first fetches all that the silos have now.
   */
  async #watch(task: Task, target: Target, overtake: boolean): Promise<void> {
    const { signal } = task.life;
    const changed = (page?: string) => {
      if (signal.aborted) return;
      task.page = page;
      this.#watches.set(task, target);
      this.#due.set(task, target);
      void this.#publish();
    };
    while (!signal.aborted) {
      let wake!: () => void;
      const woken = new Promise<void>((resolve) => this.#sleepers.add((wake = resolve)));
      try {
        if (overtake) await this.#node({ op: "overtake", ...requestFields(target) }, signal);
        overtake = false;
        await this.#node({ op: "follow", ...requestFields(target) }, signal, changed);
      } catch (error) {
        const problem = problemOf(error);
        if (!temporaryCodes.has(problem.name) || this.#tasks.get(task.id) !== task) throw error;
        this.#unwatch(task);
        this.#post({ type: "missing", id: task.id, problem });
        // Offline, only a new session or a command can help, and both wake this watch. Online, also try again after a
        // pause.
        await either(this.status.offline ? woken : Promise.race([woken, sleep(retryTime, signal)]), signal);
      } finally {
        this.#sleepers.delete(wake);
      }
    }
  }

  #wake(): void {
    for (const wake of this.#sleepers) wake();
  }

  async #tellStatus(): Promise<void> {
    const json = await this.#node({ op: "read", name: `${ownPrefix}status` });
    const status = { ...(JSON.parse(json) as NodeStatus), connecting: this.#isConnecting };
    if (JSON.stringify(status) === JSON.stringify(this.status)) return;
    if (this.status.offline && !status.offline) this.#wake();
    this.status = status;
    this.#post({ type: "status", status });
    this.#checkSpent();
  }

  /**
   * A node without a database still has the changes that wait, so it stays until the silos have them.
   * It answers its writes first: the next node has no receipts, and would make them again.
   */
  #checkSpent(): void {
    const { storage, offline, pending } = this.status;
    clearTimeout(this.#rescue);
    if (storage?.name !== cleared || this.#life.signal.aborted) return;
    // An edge node waits for a silo without a limit, unless the silos do not match its database and will take
    // nothing.
    const mayReconnect = offline && !["WentBack", "OtherCluster"].includes(offline.name);
    if (pending > 0 && mayReconnect) return;
    // Each new status restarts this timer, and so does the end of each write.
    this.#rescue = setTimeout(() => this.#openWrites > 0 || this.onSpent?.(), pending > 0 ? rescueTime : 0);
  }

  /** Sends the chosen watches a value, even if the node has signalled no change. */
  #refresh(isSelected: (target: Target) => boolean): void {
    for (const [task, target] of this.#watches) if (isSelected(target)) this.#due.set(task, target);
    void this.#publish();
  }

  /**
   * Sends the values that are due. After each batch it sleeps for as long as the batch took, so that a large variable leaves time for
   * writes.
   */
  async #publish(): Promise<void> {
    if (this.#isPublishing) return;
    this.#isPublishing = true;
    while (this.#due.size > 0) await sleep(await this.#enqueue(() => this.#sendValues()), this.#life.signal);
    this.#isPublishing = false;
  }

  /** Sends one batch of values, and returns how many milliseconds that took. */
  async #sendValues(): Promise<number> {
    const startTime = performance.now();
    const due = [...this.#due];
    this.#due.clear();
    const values = new Map<string, { ids: string[]; json: string }>();
    for (const [task, target] of due) {
      if (task.page) {
        values.set(task.id, { ids: [task.id], json: task.page });
        continue;
      }
      // Watches of one target share one read. Each watch of deltas has its own position, and so its own read.
      const [id, deltas] = target.deltas ? [task.id, { method: "deltas", after: task.after }] : [idOf(target)];
      const read = () => this.#node({ op: "read", ...requestFields(target), ...deltas }, AbortSignal.timeout(queuedTaskTime));
      try {
        const value = values.get(id) ?? { ids: [], json: await read() };
        value.ids.push(task.id);
        values.set(id, value);
        // "at" is the position behind these deltas. It is the answer's first member, so the rest need not be parsed.
        if (deltas) task.after = /"at":"(.*?)"/.exec(value.json)?.[1];
      } catch (error) {
        const problem = problemOf(error);
        if (!temporaryCodes.has(problem.name)) this.#end(task, { problem });
      }
    }
    // Store the values before the tabs see them. The next host begins with the database, and must not show older ones.
    await this.#node({ op: "persist" });
    this.#post({ type: "values", values: [...values.values()] });
    return performance.now() - startTime;
  }
}
