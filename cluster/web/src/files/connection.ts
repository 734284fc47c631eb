// The connection to the IndexedDB database of database.ts, and its transactions. A browser may close a connection at any time: iOS ends
// its storage process while a page is in the background. The data is still there then. So the connection is opened again, and only a
// database that is missing counts as deleted. A browser may also leave requests unanswered, so each wait for one has a limit.
import { sleep } from "../retry.js";
import { nameOf, withIndexedDB } from "../storage-window.js";

export interface ConnectionListener {
  /** The browser has closed the connection. The next transaction opens another, and finds out whether the database is still there. */
  interrupted(): void;
  deleted(): void;
}

/** "create" is "readwrite", and also creates the database if it is missing. */
type Mode = "readonly" | "readwrite" | "create";

export interface TransactOptions {
  /** How much the transaction stores. */
  bytes?: number;
  /** There is no fallback to the silos for this transaction. It therefore waits longer, even behind transactions that have timed out. */
  isEssential?: boolean;
  /**
   * Once `act` has returned, the commit is awaited without a limit. It can no longer be aborted for certain, so a failure would be a
   * false report. `act` must await its last request.
   */
  awaitsCommit?: boolean;
}

/**
 * A waiting transaction fails when no transaction has ended for this many seconds, plus one second per `bytesPerSecond` bytes being stored.
 */
const stallSeconds = 10;
/** The same for essential work. It may wait behind a large file that another tab stores. */
const essentialStallSeconds = 300;
const bytesPerSecond = 1 << 20;

export function resultOf<T>(request: IDBRequest): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result as T);
    request.onerror = () => reject(request.error ?? new Error("IndexedDB has failed"));
  });
}

/** Reports whether an error may be that of a lost connection. Safari does not always send the event "close". */
function mayBeLost(error: unknown): boolean {
  return ["InvalidStateError", "UnknownError", "AbortError"].includes(nameOf(error));
}

/** `Stores` has the database's object stores by their names. */
export class Connection<Stores> {
  readonly #name: string;
  readonly #createStores: (database: IDBDatabase) => void;
  readonly #listener: ConnectionListener;
  /** The end of the chain in which connections are opened and closed. */
  #opening: Promise<unknown> = Promise.resolve();
  #database: IDBDatabase | undefined;
  /** The database was there when it was last opened. */
  #exists = false;
  #isClosed = false;
  /** The bytes that the open transactions store. */
  #bytes = 0;
  /** How many transactions have ended. */
  #ended = 0;
  /** The transactions that were given up, and that the browser has still not ended. */
  readonly #stalled = new Set<Promise<unknown>>();

  constructor(name: string, createStores: (database: IDBDatabase) => void, listener: ConnectionListener) {
    this.#name = name;
    this.#createStores = createStores;
    this.#listener = listener;
  }

  close(): void {
    this.#isClosed = true;
    this.disconnect();
  }

  /** Closes the connection until the next transaction. */
  disconnect(): void {
    this.#opening = this.#opening.then(() => this.#drop(this.#database));
  }

  /**
   * Runs `act`, and resolves when that is durable. Unless the mode is "create", it does nothing if there is no database. After a lost
   * connection, `act` runs again, although it may have been committed.
   */
  async transact<T>(mode: Mode, act: (stores: Stores) => T | Promise<T>, options: TransactOptions = {}): Promise<T | undefined> {
    const { bytes = 0, isEssential = false, awaitsCommit = false } = options;
    if (this.#stalled.size > 0 && !isEssential) throw stallError();

    const progress = { isCommitting: false };
    const work = async (stores: Stores) => {
      const value = await act(stores);
      progress.isCommitting = true;
      return value;
    };

    const ended = new AbortController();
    const givenUp = new AbortController();
    const attempt = () => this.#attempt(mode, work, givenUp.signal);
    this.#bytes += bytes;
    const result = attempt().catch((error: unknown) => {
      if (!mayBeLost(error) || givenUp.signal.aborted) throw error;
      return attempt();
    });
    const end = () => {
      this.#bytes -= bytes;
      this.#ended++;
      this.#stalled.delete(result);
      ended.abort();
    };
    result.then(end, end);

    await this.#untilStall(isEssential ? essentialStallSeconds : stallSeconds, ended.signal);
    if (ended.signal.aborted || (awaitsCommit && progress.isCommitting)) return result;

    this.#stalled.add(result);
    givenUp.abort();
    throw stallError();
  }

  /** Waits until the signal aborts or the database stalls. It counts ticks, because the clock goes on while a page is suspended. */
  async #untilStall(limit: number, signal: AbortSignal): Promise<void> {
    let seconds = 0;
    while (!signal.aborted && seconds < limit + this.#bytes / bytesPerSecond) {
      const before = this.#ended;
      await sleep(1000, signal);
      seconds = this.#ended === before ? seconds + 1 : 0;
    }
  }

  async #attempt<T>(mode: Mode, act: (stores: Stores) => T | Promise<T>, givenUp: AbortSignal): Promise<T | undefined> {
    const opening = this.#opening.then(() => this.#database ?? withIndexedDB((factory) => this.#open(factory, mode === "create")));
    this.#opening = opening.catch(() => undefined);
    const database = await opening;
    givenUp.throwIfAborted();
    if (!database) return undefined;

    try {
      return await run(database, mode, (stores) => act(stores as Stores), givenUp);
    } catch (error) {
      if (mayBeLost(error)) this.#drop(database);
      throw error;
    }
  }

  async #open(factory: IDBFactory, create: boolean): Promise<IDBDatabase | undefined> {
    if (this.#isClosed) throw new Error("The client was closed, or its database was erased");

    const request = factory.open(this.#name, 1);
    let isMissing = false;
    request.onupgradeneeded = () => {
      isMissing = true;
      if (create) this.#createStores(request.result);
      else request.transaction?.abort();
      this.#noteDeletion();
    };
    const database = await resultOf<IDBDatabase>(request).catch((error: unknown) => {
      if (create || !isMissing) throw error;
    });
    if (!database) return undefined;

    database.onversionchange = () => {
      this.#drop(database);
      this.#noteDeletion();
    };
    database.onclose = () => {
      this.#drop(database);
      this.#stalled.clear();
      this.#listener.interrupted();
    };
    this.#database = database;
    this.#exists = true;
    return database;
  }

  #drop(database: IDBDatabase | undefined): void {
    database?.close();
    if (this.#database === database) this.#database = undefined;
  }

  #noteDeletion(): void {
    if (!this.#exists) return;

    this.#exists = false;
    this.#listener.deleted();
  }
}

function stallError(): Error {
  return new Error("The browser's database does not answer");
}

/** Runs one transaction over all object stores. It aborts the transaction if `act` fails, or if the signal aborts. */
async function run<T>(database: IDBDatabase, mode: Mode, act: (stores: object) => T | Promise<T>, signal: AbortSignal): Promise<T> {
  const names = [...database.objectStoreNames];
  const transaction = database.transaction(names, mode === "readonly" ? mode : "readwrite", { durability: "strict" });
  const stores = Object.fromEntries(names.map((name) => [name, transaction.objectStore(name)]));
  const committed = new Promise((resolve, reject) => {
    transaction.oncomplete = resolve;
    transaction.onabort = () => reject(transaction.error ?? new Error("The browser has aborted the transaction"));
  });

  const abort = () => {
    try {
      transaction.abort();
    } catch {
      // It has ended already.
    }
  };
  signal.addEventListener("abort", abort);

  try {
    const work = async () => act(stores);
    const [result] = await Promise.all([work(), committed]);
    return result;
  } catch (error) {
    abort();
    // A request that was aborted does not say why. Its transaction does, as when the device is full.
    throw transaction.error ?? error;
  }
}
