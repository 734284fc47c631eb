// The names of stores, and their deletion. ../login.ts uses this file too, so it must not import the worker or the client.

import { filesOf } from "../files/database.js";
import { withLock } from "../locks.js";
import { repairStorage, storageWindow, withIndexedDB } from "../storage-window.js";
import { removeCacheMarker } from "./cache-marker.js";
import { lockName } from "./locks.js";
import type { Message } from "./messages.js";

/** Names a store. */
export interface StoreName {
  /** The principal that the silos know this user as, with the `Prefix` of their `EdgeConfig`. Nothing shows or is exchanged under another login. */
  user: string;
  /** Keeps applications apart that share an origin. */
  app?: string | undefined;
}

/** The name of the database and of the channel. It begins the names of locks. */
export function storeOf({ user, app = "" }: StoreName): string {
  if (!user || typeof user !== "string")
    throw new TypeError("Set the option user of offline() to the principal of who has signed in, with the silos' Prefix");
  return `martinelli/${encodeURIComponent(app)}/${encodeURIComponent(user)}`;
}

/** Some builds of WebKit have IndexedDB, but lack `navigator.storage` or some of its methods. */
export function storageManager(): Partial<StorageManager> | undefined {
  return navigator.storage;
}

/** Deletes a user's store, with its files and the changes that wait. It closes the store in all tabs first. */
export async function erase(name: StoreName): Promise<void> {
  const store = storeOf(name);
  const channel = new BroadcastChannel(store);
  // A tab that is just starting may miss the first message. It says hello then.
  const tell = () => channel.postMessage({ type: "erase" } satisfies Message);
  channel.onmessage = ({ data }: MessageEvent<Message>) => data.type === "hello" && tell();
  tell();
  removeCacheMarker(store);

  try {
    await withLock(lockName(store, "office"), async () => {
      await Promise.all([store, filesOf(store)].map((name) => withIndexedDB((factory) => deleteDatabase(factory, name))));
      await eraseJournal(store);
    });
  } finally {
    removeCacheMarker(store); // A page may have entered the cache before it got the message.
    channel.close();
  }
}

/** Erases a user's stores of all applications at this origin. */
export async function eraseAll(user: string): Promise<void> {
  await repairStorage(); // Without IndexedDB, the list of databases may just be empty.
  const { indexedDB } = storageWindow();

  const apps = new Set([""]);
  const databases = "databases" in indexedDB ? await indexedDB.databases() : []; // Firefox has this method from release 126.
  for (const { name = "" } of databases) {
    const app = name.split("/")[1] ?? "";
    const store = `martinelli/${app}/${encodeURIComponent(user)}`;
    if (name === store || name === filesOf(store)) apps.add(decodeURIComponent(app));
  }

  await Promise.all([...apps].map((app) => erase({ app, user })));
}

function deleteDatabase(factory: IDBFactory, name: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const request = factory.deleteDatabase(name);
    request.onsuccess = resolve;
    request.onerror = () => reject(request.error ?? new Error(`The browser has not deleted the database ${name}`));
  });
}

/** Deletes the write-ahead file of package cluster/edge/store. Its worker may take a moment to end. */
async function eraseJournal(store: string): Promise<void> {
  const directory = await storageManager()
    ?.getDirectory?.()
    .catch(() => undefined); // A private window may have none.
  for (let attempts = 1; ; attempts++) {
    try {
      await directory?.removeEntry(`martinelli-journal-${encodeURIComponent(store)}`);
      return;
    } catch (error) {
      if ((error as DOMException).name === "NotFoundError") return;
      if (attempts === 100) throw error;
      await new Promise((resume) => setTimeout(resume, 100));
    }
  }
}
