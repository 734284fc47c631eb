// The storage in which login.ts keeps the tokens for all tabs.
import { withIndexedDB } from "./storage-window.js";

/**
 * One record that all tabs of an origin share. It is in IndexedDB, because a tab may read an old value from localStorage, even
 * while it holds a lock. A tab would then use a refresh token twice, and providers end a login for that.
 */
export class SharedRecord<T extends object> {
  readonly #name: string;
  readonly #channel: BroadcastChannel;

  /** `changed` is called when another tab has written. */
  constructor(name: string, changed: () => void) {
    this.#name = name;
    this.#channel = new BroadcastChannel(name);
    this.#channel.onmessage = changed;
  }

  read(): Promise<Partial<T>> {
    return this.#transact();
  }

  /** Replaces the record by what `change` makes of it, in one transaction. */
  async update(change: (record: Partial<T>) => Partial<T>): Promise<Partial<T>> {
    const record = await this.#transact(change);
    this.#channel.postMessage("changed");
    return record;
  }

  /** It opens the database each time, because the browser may have deleted it. */
  async #transact(change?: (record: Partial<T>) => Partial<T>): Promise<Partial<T>> {
    const database = await withIndexedDB((factory) => this.#open(factory)).catch((error: unknown) => {
      throw this.#failure(error);
    });
    return new Promise<Partial<T>>((resolve, reject) => {
      const transaction = database.transaction("record", change ? "readwrite" : "readonly");
      const store = transaction.objectStore("record");
      const reading = store.get(0) as IDBRequest<Partial<T> | undefined>;
      let record: Partial<T> = {};
      reading.onsuccess = () => {
        record = reading.result ?? {};
        if (change) store.put((record = change(record)), 0);
      };
      transaction.oncomplete = () => resolve(record);
      transaction.onabort = () => reject(this.#failure(transaction.error));
    }).finally(() => database.close());
  }

  #open(factory: IDBFactory): Promise<IDBDatabase> {
    return new Promise((resolve, reject) => {
      const opening = factory.open(this.#name);
      opening.onupgradeneeded = () => opening.result.createObjectStore("record");
      opening.onsuccess = () => resolve(opening.result);
      opening.onerror = () => reject(opening.error ?? new Error("IndexedDB has failed"));
    });
  }

  #failure(cause: unknown): Error {
    return new Error(`The browser cannot use the database "${this.#name}". Allow this site to store data`, { cause });
  }
}
