// The IndexedDB database in which a device keeps one user's files: the uploads that wait or were refused, and copies of shown files.
// Blobs have an object store of their own, because Safari loses a Blob whose record is written again. Each method is one transaction,
// so tabs need no other coordination. The database is created by the first write.
//
// A private window of Safari stores no Blob. If a transaction has other open requests when that fails, WebKit may never end it, and all
// later ones wait. So a request that stores a Blob is always the only open one.
import type { Problem } from "../errors.js";
import type { FileRef } from "../schema.js";
import { Connection, type ConnectionListener, resultOf, type TransactOptions } from "./connection.js";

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

/** A cached copy of a file that the silos have stored. */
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
  /** The limit on the total size of all copies, in bytes. */
  bytes: number;
  /** For how many milliseconds a copy lasts that no silo has confirmed. */
  time: number;
}

type Stores = Record<"uploads" | "copies" | "blobs", IDBObjectStore>;

/** A copy counts as at least this many bytes. That bounds their number, and so the time that `#evict` takes. */
const smallestCopy = 64 << 10;

export function fileId({ name, key = "" }: FileRef["target"]): string {
  return `${name}/${key}`;
}

/** Names the database and the channel of the files that belong to an offline store. */
export function filesOf(store: string): string {
  return `${store} files`;
}

function dropUpload({ uploads, blobs }: Stores, { id }: Upload): void {
  uploads.delete(id);
  blobs.delete(id);
}

function dropCopy({ copies, blobs }: Stores, file: string): void {
  copies.delete(file);
  blobs.delete(file);
}

function createStores(database: IDBDatabase): void {
  database.createObjectStore("uploads", { keyPath: "id", autoIncrement: true }).createIndex("file", "file");
  database.createObjectStore("copies", { keyPath: "file" });
  database.createObjectStore("blobs");
}

export class FileDatabase {
  readonly #connection: Connection<Stores>;
  readonly #limits: CopyLimits;

  constructor(name: string, limits: CopyLimits, listener: ConnectionListener) {
    this.#connection = new Connection(name, createStores, listener);
    this.#limits = limits;
  }

  close(): void {
    this.#connection.close();
  }

  /** Closes the connection until the next use. The open connection of a frozen tab would keep `erase` waiting. */
  disconnect(): void {
    this.#connection.disconnect();
  }

  /** Returns all uploads, oldest first. */
  async uploads(): Promise<Upload[]> {
    return (await this.#connection.transact("readonly", ({ uploads }) => resultOf<Upload[]>(uploads.getAll()))) ?? [];
  }

  /** Returns an upload as it is now, unless it is gone. */
  reread(upload: Upload): Promise<{ upload: Upload; blob: Blob } | undefined> {
    return this.#withUpload(upload, async ({ blobs }, now) => ({ upload: now, blob: await resultOf<Blob>(blobs.get(now.id)) }));
  }

  /**
   * Stores an upload durably. If the browser's storage quota is exceeded, all cached copies are evicted. Set `isEssential` if the upload
   * cannot be sent now.
   */
  async add(upload: Omit<Upload, "id">, blob: Blob, isEssential: boolean): Promise<void> {
    const add = async ({ uploads, blobs }: Stores) => {
      const known = await resultOf<Upload[]>(uploads.index("file").getAll(upload.file));
      if (known.some(({ version }) => version === upload.version)) return; // The connection was lost after the commit.

      const id = await resultOf<number>(uploads.add(upload));
      await resultOf(blobs.add(blob, id));
    };

    // An upload that is stored although `add` has failed would later overwrite a newer file.
    const options = { bytes: blob.size, isEssential, awaitsCommit: true };
    try {
      await this.#connection.transact("create", add, options);
    } catch (error) {
      if ((error as DOMException).name !== "QuotaExceededError") throw error;
      await this.evict(0);
      await this.#connection.transact("create", add, options);
    }
  }

  /** Changes an upload, and reports whether it still exists. */
  async update(upload: Upload, change: Pick<Upload, "replaces" | "problem">): Promise<boolean> {
    return (await this.#withUpload(upload, ({ uploads }, now) => uploads.put({ ...now, ...change }))) !== undefined;
  }

  async delete(upload: Upload): Promise<void> {
    await this.#withUpload(upload, dropUpload, { isEssential: true }); // An upload that stays would overwrite what has replaced it.
  }

  /** Deletes an upload that the silos have stored, and the refused ones that it has replaced. */
  async finish(upload: Upload): Promise<void> {
    await this.#withUpload(upload, async (stores) => {
      const all = await resultOf<Upload[]>(stores.uploads.index("file").getAll(upload.file));
      for (const one of all) if (one.id <= upload.id) dropUpload(stores, one);
    });
  }

  /**
   * Returns what the device has for a key. A copy counts as used.
   * The Blob is a duplicate, because in Firefox one from the database cannot be read once its record is deleted.
   */
  async find(file: string, known?: Found): Promise<Found | undefined> {
    const found = await this.#find(file);
    if (!found) return undefined;
    if (known?.version === found.version) return { ...found, blob: known.blob };

    try {
      const duplicate = await new Response(found.blob.stream()).blob();
      return { ...found, blob: duplicate.slice(0, duplicate.size, found.blob.type) };
    } catch (error) {
      await this.forget(file); // A copy that cannot be read must make way for a new one.
      throw error;
    }
  }

  #find(file: string): Promise<Found | undefined> {
    return this.#connection.transact("readwrite", async ({ uploads, copies, blobs }) => {
      const upload = (await resultOf<Upload[]>(uploads.index("file").getAll(file))).at(-1);
      if (upload) return { upload, version: upload.version, blob: await resultOf<Blob>(blobs.get(upload.id)) };
      const copy = await resultOf<Copy | undefined>(copies.get(file));
      if (!copy || this.#isExpired(copy)) return undefined;
      copies.put({ ...copy, used: Date.now() });
      return { version: copy.version, tag: copy.tag, blob: await resultOf<Blob>(blobs.get(file)) };
    });
  }

  /** Caches a file that a silo has just sent, confirmed or stored, if it fits into the limit. */
  async keep(file: string, { blob, version, tag }: Found): Promise<void> {
    if (Math.max(blob.size, smallestCopy) > this.#limits.bytes) return this.forget(file);

    const keep = async (stores: Stores) => {
      const known = await resultOf<Copy | undefined>(stores.copies.get(file));
      const isNew = known?.version !== version;
      if (isNew) await resultOf(stores.blobs.put(blob, file));

      stores.copies.put({ file, version, tag, size: blob.size, confirmed: Date.now(), used: Date.now() } satisfies Copy);
      if (isNew) await this.#evict(stores, this.#limits.bytes);
    };
    await this.#connection.transact("create", keep, { bytes: blob.size });
  }

  async forget(file: string): Promise<void> {
    await this.#connection.transact("readwrite", (stores) => dropCopy(stores, file));
  }

  /** Deletes the copies that have expired, and the least recently used ones beyond this many bytes. It never deletes an upload. */
  async evict(bytes = this.#limits.bytes): Promise<void> {
    await this.#connection.transact("readwrite", (stores) => this.#evict(stores, bytes));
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

  #withUpload<T>(
    { id, version }: Upload,
    act: (stores: Stores, now: Upload) => T | Promise<T>,
    options?: TransactOptions,
  ): Promise<T | undefined> {
    const actIfPresent = async (stores: Stores) => {
      const now = await resultOf<Upload | undefined>(stores.uploads.get(id));
      return now?.version === version ? act(stores, now) : undefined;
    };
    return this.#connection.transact("readwrite", actIfPresent, options);
  }
}
