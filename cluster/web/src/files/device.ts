// The files of an offline store, as one tab sees them. `offline()` (../offline/index.ts) creates a DeviceFiles for each client. All tabs of
// a user share the database (database.ts), and tell each other on a BroadcastChannel which file's uploads have changed. uploader.ts
// sends the uploads, and watch.ts shows them. The WebAssembly node knows nothing of files.
import type { HttpClient } from "../calls.js";
import type { Client } from "../client.js";
import { fromProblem, MartinelliError, notify, type Problem } from "../errors.js";
import { withLock } from "../locks.js";
import { onAbort, sleep } from "../retry.js";
import type { FileRef } from "../schema.js";
import { type CopyLimits, FileDatabase, fileId, filesOf, type Found, type Upload } from "./database.js";

/** A saved file that the silos have not stored. It stays on the device until `retry` or `dismiss`. */
export interface RefusedUpload {
  /** Identifies it, for example as the `key` of a list item. */
  readonly id: string;
  readonly file: FileRef;
  /** Its code is "Denied", "TooLarge", "FileQuota" or "FileChanged", among others. */
  readonly error: MartinelliError;
  /** The contents, as they were saved. Read them before `retry` or `dismiss`, because Firefox cannot afterwards. */
  readonly blob: Blob;
  /** Makes it a waiting upload again. */
  retry(): Promise<void>;
  /** Deletes it from the device. */
  dismiss(): Promise<void>;
}

/** The milliseconds after which the uploads are read again if that has failed. */
const rereadTime = 2000;

/** The listeners of all clients, by file. A listener that is called for another client's file merely checks its own file again. */
const fileListeners = /* @__PURE__ */ new Map<string, Set<() => void>>();

/** Calls the listener when this device has changed a file, until the signal aborts. */
export function onFileChange(file: string, listener: () => void, signal: AbortSignal): void {
  const listeners = fileListeners.get(file) ?? new Set();
  fileListeners.set(file, listeners.add(listener));
  onAbort(signal, () => listeners.delete(listener) && listeners.size === 0 && fileListeners.delete(file));
}

export function fileChanged(file: string): void {
  for (const listener of [...(fileListeners.get(file) ?? [])]) listener();
}

/** Returns the files of a client's offline store. There are none without that option, or where the platform has no IndexedDB. */
export function deviceOf(client: HttpClient): DeviceFiles | undefined {
  return (client as Partial<Client<{ files?: DeviceFiles }>>).offline?.files;
}

/** The kinds of database operation. One kind may fail while the others succeed. */
type Work = "list" | "read" | "store" | "delete";

export class DeviceFiles {
  readonly user: string;
  readonly database: FileDatabase;
  /** The uploads of all tabs that wait for the silos, oldest first. */
  waiting: readonly Upload[] = [];
  refused: readonly RefusedUpload[] = [];
  /** Why an upload of this tab has failed, and will be repeated. */
  waits: string | undefined;
  /** The database's error. It is cleared when an operation of the same kind succeeds. */
  error: MartinelliError | undefined;
  /** Is called with how many waiting uploads were in a database that the browser has deleted. */
  onLost: ((uploads: number) => void) | undefined;

  readonly #name: string;
  readonly #channel: BroadcastChannel;
  readonly #life = new AbortController();
  readonly #listeners = new Set<() => void>();
  readonly #errors = new Map<Work, MartinelliError>();
  #refreshing: Promise<void> = Promise.resolve();
  #willReread = false;
  /** It aborts when the client is closed, or the store is erased. */
  readonly life = this.#life.signal;

  constructor(store: string, user: string, limits: CopyLimits) {
    this.user = user;
    this.#name = filesOf(store);
    this.database = new FileDatabase(this.#name, limits, { interrupted: () => void this.resume(), deleted: () => this.#deleted() });
    this.#channel = new BroadcastChannel(this.#name);
    this.#channel.onmessage = ({ data }: MessageEvent<string>) => void this.refresh().then(() => fileChanged(data));
    void this.refresh();
    void this.#optional("delete", this.database.evict());
  }

  /** Calls the listener after each change of `waiting`, `refused`, `waits` or `error`. */
  readonly listen = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  close(): void {
    this.#life.abort();
    this.#channel.close();
    this.database.close();
    this.#set([], []);
  }

  async save({ target }: FileRef, blob: Blob, isOffline = false): Promise<void> {
    const file = fileId(target);
    await this.#reported("store", this.database.add({ version: crypto.randomUUID(), file, target }, blob, isOffline));
    await this.changed(file);
  }

  /** Like `database.find`, but a failure only sets `error`, since the silos have the file. The same holds for `keep` and `forget`. */
  find(file: string, known?: Found): Promise<Found | undefined> {
    return this.#optional("read", this.database.find(file, known));
  }

  keep(file: string, found: Found): Promise<void> {
    return this.#optional("store", this.database.keep(file, found));
  }

  forget(file: string): Promise<void> {
    return this.#optional("delete", this.database.forget(file));
  }

  #optional<T>(work: Work, result: Promise<T>): Promise<T | undefined> {
    return this.#reported(work, result).catch(() => undefined);
  }

  /** Passes a result on, and notes in `error` whether it is a failure. */
  async #reported<T>(work: Work, result: Promise<T>): Promise<T> {
    try {
      const value = await result;
      this.#errors.delete(work);
      return value;
    } catch (cause) {
      if (!this.#errors.has(work)) this.#errors.set(work, storageFailed(work, cause));
      throw cause;
    } finally {
      const [error] = this.#errors.values();
      if (error !== this.error && !this.life.aborted) {
        this.error = error;
        this.#set(this.waiting, this.refused);
      }
    }
  }

  /** Deletes the waiting uploads of a file, and waits until no tab sends one. */
  async cancel(file: string): Promise<void> {
    for (const upload of this.waiting) if (upload.file === file) await this.database.delete(upload);
    await this.changed(file);
    await withLock(this.lockOf(file), () => undefined);
  }

  /** Runs a direct upload. If it succeeds, it replaces the file's waiting uploads, which would otherwise overwrite it later. */
  async overtake<T>(file: string, send: () => Promise<T>): Promise<T> {
    await this.refresh();
    const earlier = this.waiting.filter((upload) => upload.file === file);
    if (earlier.length === 0) return send();
    const result = await withLock(this.lockOf(file), async () => {
      const sent = await send();
      for (const upload of earlier) await this.database.delete(upload);
      return sent;
    });
    await this.changed(file);
    return result;
  }

  /**
   * Marks the waiting uploads as refused, and deletes the copies. They belong to a different cluster than the one that the silos now form.
   */
  async startOver(): Promise<void> {
    const problem: Problem = {
      name: "StartedOver",
      detail: "The device has started over. Retry the upload if it is still needed",
      fate: "unknown",
    };
    await this.database.evict(0);
    for (const upload of this.waiting) {
      await this.database.update(upload, { problem });
      await this.changed(upload.file);
    }
  }

  /** Names the Web Lock of the tab that sends a file. */
  lockOf(file: string): string {
    return `${this.#name} ${file}`;
  }

  /** Tells all tabs that the database has changed for a file. */
  async changed(file: string): Promise<void> {
    if (!this.life.aborted) this.#channel.postMessage(file);
    await this.refresh();
    fileChanged(file);
  }

  /** Reads the uploads again. If the database fails, the lists stay as they are until a later attempt succeeds. */
  refresh(): Promise<void> {
    this.#refreshing = this.#refreshing.then(() => this.#reported("list", this.#read())).catch(() => void this.#reread());
    return this.#refreshing;
  }

  async #reread(): Promise<void> {
    if (this.#willReread) return;

    this.#willReread = true;
    await sleep(rereadTime, this.life);
    this.#willReread = false;
    if (!this.life.aborted) await this.resume();
  }

  /** Catches up after a time in which this tab could not use the database, or did not hear the other tabs. */
  async resume(): Promise<void> {
    const before = this.#filesWithUploads();
    await this.refresh();
    if (this.#errors.has("list")) return;

    for (const file of new Set([...before, ...this.#filesWithUploads()])) fileChanged(file);
  }

  #filesWithUploads(): string[] {
    return [...this.waiting.map(({ file }) => file), ...this.refused.map(({ file }) => fileId(file.target))];
  }

  async #read(): Promise<void> {
    const uploads = await this.database.uploads();
    const refused = await Promise.all(uploads.map((upload) => this.#refusalOf(upload)));
    if (this.life.aborted) return;
    this.#set(
      uploads.filter(({ problem }) => !problem),
      refused.filter((one) => one !== undefined),
    );
  }

  async #refusalOf(upload: Upload): Promise<RefusedUpload | undefined> {
    const { version: id, file, target, problem } = upload;
    if (!problem) return undefined;
    const known = this.refused.find((one) => one.id === id && one.error.message === problem.detail);
    if (known) return known;
    const stored = await this.database.reread(upload);
    const retry = () => this.database.update(upload, { problem: undefined, replaces: undefined }).then(() => this.changed(file));
    const dismiss = () => this.database.delete(upload).then(() => this.changed(file));
    if (!stored) return undefined;

    const isOfThisWindow: boolean = stored.blob instanceof Blob; // See ../storage-window.ts.
    const blob = isOfThisWindow ? stored.blob : new Blob([stored.blob], { type: stored.blob.type });
    return { id, file: { target }, error: fromProblem(problem), blob, retry, dismiss };
  }

  #set(waiting: readonly Upload[], refused: readonly RefusedUpload[]): void {
    this.waiting = waiting;
    if (waiting.length === 0) this.waits = undefined;
    if (refused.length !== this.refused.length || refused.some((one, i) => one !== this.refused[i])) this.refused = refused;
    for (const listener of [...this.#listeners]) notify(listener);
  }

  #deleted(): void {
    if (this.waiting.length > 0) this.onLost?.(this.waiting.length);
    const files = this.#filesWithUploads();
    this.#set([], []);
    files.forEach(fileChanged);
  }
}

function storageFailed(work: Work, cause: unknown): MartinelliError {
  const message = `The device cannot ${work} files (${String(cause)}). It may be full, or the window is private. Files need a connection meanwhile`;
  return new MartinelliError({ code: "NoStorage", message, fate: "not-run", cause });
}

export function noStorage(cause: unknown): MartinelliError {
  const message = `The device cannot store the file (${String(cause)}). Free some space, or save it again when the device is online`;
  return new MartinelliError({ code: "NoStorage", message, fate: "not-run", cause });
}

/** Fails if a Blob's bytes are gone, as when a chosen file was moved. To `fetch`, that would look like a failure of the network. */
export async function checkReadable(blob: Blob): Promise<void> {
  try {
    await blob.slice(-1).arrayBuffer();
  } catch (cause) {
    const message = "The browser can no longer read the file. Choose it again";
    throw new MartinelliError({ code: "Unreadable", message, fate: "not-run", cause });
  }
}
