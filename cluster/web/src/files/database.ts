// The IndexedDB database in which a device keeps one user's files: the uploads that wait or were refused, and copies of shown files.
// Blobs have an object store of their own, because Safari loses a Blob whose record is written again. Each method is one transaction,
// so tabs need no other coordination. The database is created by the first write.
import type { Problem } from "../errors.js";
import type { FileRef } from "../schema.js";

/** A saved file that the silos do not have yet. */
export interface Upload {
  /** The order of saving, and the key of the Blob. */
  id: number;
  /** A random name of these contents. Unlike `id`, it is not used again after the browser has deleted the database. */
  version: string;
  /** The `fileId` of the target. */
  file: string;
  target: FileRef["target"];
  /** The tag that the key had before the first attempt, or "none". It is set once an attempt may have been made. */
  replaces?: string | undefined;
  /** Why it was refused. */
  problem?: Problem | undefined;
}

/** A file that the silos have had. */
export interface Copy {
  /** The `fileId` of the target, and the key of the Blob. */
  file: string;
  version: string;
  tag: string | undefined;
  size: number;
  /** When a silo last confirmed it, and when it was last shown. */
  confirmed: number;
  used: number;
}

/** What the device has for one key: its latest upload, or else its copy. */
export interface Found {
  blob: Blob;
  version: string;
  tag?: string | undefined;
  upload?: Upload;
}

export interface CopyLimits {
  /** The most bytes of all copies. */
  bytes: number;
  /** For how many milliseconds a copy lasts that no silo has confirmed. */
  time: number;
}

type Stores = Record<"uploads" | "copies" | "blobs", IDBObjectStore>;

/** A copy counts as at least so many bytes. That bounds their number, and so the time that `#evict` takes. */
const smallestCopy = 64 << 10;

export function fileId({ name, key = "" }: FileRef["target"]): string {
  return `${name}/${key}`;
}

/** Names the database and the channel of the files that belong to an offline store. */
export function filesOf(store: string): string {
  return `${store} files`;
}

function resultOf<T>(request: IDBRequest): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result as T);
    request.onerror = () => reject(request.error ?? new Error("IndexedDB has failed"));
  });
}

function dropUpload({ uploads, blobs }: Stores, { id }: Upload): void {
  uploads.delete(id);
  blobs.delete(id);
}

function dropCopy({ copies, blobs }: Stores, file: string): void {
  copies.delete(file);
  blobs.delete(file);
}

export class FileDatabase {
  readonly #name: string;
  readonly #limits: CopyLimits;
  readonly #onDeleted: () => void;
  #opening: Promise<IDBDatabase | undefined> = Promise.resolve(undefined);
  #isClosed = false;

  constructor(name: string, limits: CopyLimits, onDeleted: () => void) {
    this.#name = name;
    this.#limits = limits;
    this.#onDeleted = onDeleted;
  }

  close(): void {
    this.#isClosed = true;
    this.disconnect();
  }

  /** Closes the connection until the next use. That of a frozen tab would keep `erase` waiting. */
  disconnect(): void {
    this.#opening = this.#opening.then((database) => {
      database?.close();
      return undefined;
    });
  }

  /** Returns all uploads, oldest first. */
  async uploads(): Promise<Upload[]> {
    return (await this.#transact("readonly", ({ uploads }) => resultOf<Upload[]>(uploads.getAll()))) ?? [];
  }

  /** Returns an upload as it is now, unless it is gone. */
  reread(upload: Upload): Promise<{ upload: Upload; blob: Blob } | undefined> {
    return this.#withUpload(upload, async ({ blobs }, now) => ({ upload: now, blob: await resultOf<Blob>(blobs.get(now.id)) }));
  }

  /** Stores an upload durably. If the browser has no room, all copies make way for it. */
  async add(upload: Omit<Upload, "id">, blob: Blob): Promise<void> {
    const add = async ({ uploads, blobs }: Stores) => blobs.add(blob, await resultOf<number>(uploads.add(upload)));
    try {
      await this.#transact("create", add);
    } catch (error) {
      if ((error as DOMException).name !== "QuotaExceededError") throw error;
      await this.evict(0);
      await this.#transact("create", add);
    }
  }

  /** Changes an upload, and says whether it still exists. */
  async update(upload: Upload, change: Pick<Upload, "replaces" | "problem">): Promise<boolean> {
    return (await this.#withUpload(upload, ({ uploads }, now) => uploads.put({ ...now, ...change }))) !== undefined;
  }

  async delete(upload: Upload): Promise<void> {
    await this.#withUpload(upload, dropUpload);
  }

  /** Deletes an upload that the silos have stored, and the refused ones that it has replaced. */
  async finish(upload: Upload): Promise<void> {
    await this.#withUpload(upload, async (stores) => {
      const all = await resultOf<Upload[]>(stores.uploads.index("file").getAll(upload.file));
      for (const one of all) if (one.id <= upload.id) dropUpload(stores, one);
    });
  }

  /**
   * Returns what the device has for a key, unless the database fails: the silos may have the file. A copy counts as used.
   * The Blob is a duplicate, because in Firefox one from the database cannot be read once its record is deleted.
   */
  async find(file: string, known?: Found): Promise<Found | undefined> {
    try {
      const found = await this.#find(file);
      if (!found) return undefined;
      if (known?.version === found.version) return { ...found, blob: known.blob };
      const duplicate = await new Response(found.blob.stream()).blob();
      return { ...found, blob: duplicate.slice(0, duplicate.size, found.blob.type) };
    } catch {
      await this.forget(file).catch(() => undefined); // A copy that cannot be read must make way for a new one.
      return undefined;
    }
  }

  #find(file: string): Promise<Found | undefined> {
    return this.#transact("readwrite", async ({ uploads, copies, blobs }) => {
      const upload = (await resultOf<Upload[]>(uploads.index("file").getAll(file))).at(-1);
      if (upload) return { upload, version: upload.version, blob: await resultOf<Blob>(blobs.get(upload.id)) };
      const copy = await resultOf<Copy | undefined>(copies.get(file));
      if (!copy || this.#isExpired(copy)) return undefined;
      copies.put({ ...copy, used: Date.now() });
      return { version: copy.version, tag: copy.tag, blob: await resultOf<Blob>(blobs.get(file)) };
    });
  }

  /** Keeps what a silo has just sent, confirmed or stored, if it fits into the limit. */
  async keep(file: string, { blob, version, tag }: Found): Promise<void> {
    if (Math.max(blob.size, smallestCopy) > this.#limits.bytes) return this.forget(file);
    await this.#transact("create", async (stores) => {
      const known = await resultOf<Copy | undefined>(stores.copies.get(file));
      stores.copies.put({ file, version, tag, size: blob.size, confirmed: Date.now(), used: Date.now() } satisfies Copy);
      if (known?.version === version) return;
      stores.blobs.put(blob, file);
      await this.#evict(stores, this.#limits.bytes);
    });
  }

  async forget(file: string): Promise<void> {
    await this.#transact("readwrite", (stores) => dropCopy(stores, file));
  }

  /** Deletes the copies that have expired, and the least recently used ones beyond so many bytes. It never deletes an upload. */
  async evict(bytes = this.#limits.bytes): Promise<void> {
    await this.#transact("readwrite", (stores) => this.#evict(stores, bytes));
  }

  async #evict(stores: Stores, bytes: number): Promise<void> {
    const copies = await resultOf<Copy[]>(stores.copies.getAll());
    for (const copy of copies.sort((a, b) => b.used - a.used)) {
      const size = Math.max(copy.size, smallestCopy);
      if (size > bytes || this.#isExpired(copy)) dropCopy(stores, copy.file);
      else bytes -= size;
    }
  }

  #isExpired({ confirmed }: Copy): boolean {
    return Date.now() - confirmed > this.#limits.time;
  }

  #withUpload<T>({ id, version }: Upload, act: (stores: Stores, now: Upload) => T | Promise<T>): Promise<T | undefined> {
    return this.#transact("readwrite", async (stores) => {
      const now = await resultOf<Upload | undefined>(stores.uploads.get(id));
      return now?.version === version ? act(stores, now) : undefined;
    });
  }

  /** Runs `act`, and resolves when that is durable. Unless the mode is "create", it does nothing if there is no database. */
  async #transact<T>(mode: "readonly" | "readwrite" | "create", act: (stores: Stores) => T | Promise<T>): Promise<T | undefined> {
    const opening = this.#opening.then((open) => open ?? this.#open(mode === "create"));
    this.#opening = opening.catch(() => undefined);
    const database = await opening;
    if (!database) return undefined;
    const names = ["uploads", "copies", "blobs"] as const;
    const transaction = database.transaction(names, mode === "readonly" ? mode : "readwrite", { durability: "strict" });
    const committed = new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error ?? new Error("The browser has aborted the transaction"));
    });
    const run = async () => act(Object.fromEntries(names.map((name) => [name, transaction.objectStore(name)])) as Stores);
    const result = run().catch((error: unknown) => {
      transaction.abort();
      throw error;
    });
    return (await Promise.all([result, committed]))[0];
  }

  async #open(create: boolean): Promise<IDBDatabase | undefined> {
    if (this.#isClosed) throw new Error("The client was closed, or its database was erased");
    const request = indexedDB.open(this.#name, 1);
    request.onupgradeneeded = () => {
      if (!create) return request.transaction?.abort();
      request.result.createObjectStore("uploads", { keyPath: "id", autoIncrement: true }).createIndex("file", "file");
      request.result.createObjectStore("copies", { keyPath: "file" });
      request.result.createObjectStore("blobs");
    };
    const database = await resultOf<IDBDatabase>(request).catch((error: unknown) => {
      if (create || (error as DOMException).name !== "AbortError") throw error;
    });
    if (!database) return undefined;
    database.onclose = database.onversionchange = () => {
      database.close();
      this.#opening = Promise.resolve(undefined);
      this.#onDeleted();
    };
    return database;
  }
}
