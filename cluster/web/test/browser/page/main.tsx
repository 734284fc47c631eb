// The application of the tests in browsers. The query names the user, and may name another login, build, maxPending or maxFiles.
// With "album" or "film" it shows files.
import { createClient, from } from "@martinelli/client";
import { erase, keysOf, offline, Pending, Refusals } from "@martinelli/client/offline";
import { MartinelliProvider, useLive, useOfflineStatus } from "@martinelli/client/react";
import { createRoot } from "react-dom/client";

import { built } from "../../../src/offline/files.js";
import * as web from "../../app.js";
import { Album, files, Film } from "./files.js";

let host: string | undefined;
let ignoredHost: string | undefined;
globalThis.BroadcastChannel = class extends BroadcastChannel {
  constructor(name: string) {
    super(name);
    this.addEventListener("message", (event: MessageEvent<{ type: string; host?: string }>) => {
      if (event.data.type === "host") host = event.data.host;
      if (ignoredHost && event.data.host === ignoredHost) event.stopImmediatePropagation();
    });
  }
};

const query = new URLSearchParams(location.search);
const user = query.get("user") ?? "";
const journal = async (create: boolean) =>
  (await navigator.storage.getDirectory()).getFileHandle(`martinelli-journal-${encodeURIComponent(`martinelli//${user}`)}`, { create });
if (query.has("aged")) {
  // A store uses its write-ahead file when that is a minute old. One of zeros is of 1970.
  const file = await (await journal(true)).createWritable();
  await file.truncate(512 << 10);
  await file.close();
}
const node = built && query.has("next") ? { ...built, wasm: `${built.wasm}?next` } : undefined;
const store = offline({ user, node, maxPending: Number(query.get("maxPending")), maxFiles: Number(query.get("maxFiles")) || undefined });
const login = { token: query.get("login") ?? user };
const client = createClient({ url: "/api", token: () => login.token, timeout: 120_000, offline: store });

const root = createRoot(document.getElementById("root") as HTMLElement);

const exposed = {
  ...{ web, client, from, user, erase, keysOf, Pending, Refusals, files, login },
  /** All values of the counter that this tab has shown. */
  likes: [] as number[],
  writes: [] as Promise<void>[],
  like: () => client.variable(web.Likes(user)).add(1),
  codeOf: (request: Promise<unknown>) => request.then(String, (error: unknown) => (error as { code: string }).code),
  edit: async (key: string) => (await import("./editor.js")).edit(client, key),
  /** Only the test of Yjs loads it. */
  draft: async () => (await import("./draft.js")).draftOf(client, user),
  unmount: () => root.unmount(),
  /** Loses what the present host says from now on. */
  deafen: () => (ignoredHost = host),
  usesJournal: async () => (await (await (await journal(false)).getFile()).text()).includes("likes"),
  /** Says whether the database or its write-ahead file has a text. */
  async hasStored(text: string) {
    const resultOf = <T,>(request: IDBRequest<T>) => new Promise<T>((resolve) => (request.onsuccess = () => resolve(request.result)));
    const database = await resultOf(indexedDB.open(`martinelli//${user}`));
    const records = (await resultOf(database.transaction("records").objectStore("records").getAll())) as BlobPart[];
    database.close();
    return (await new Blob([...records, await (await journal(false)).getFile()]).text()).includes(text);
  },
  async hasStore() {
    const { held = [] } = await navigator.locks.query();
    const own = held.find(({ name }) => name?.includes(`"opened":${performance.timeOrigin},`));
    return held.some(({ name, clientId }) => name?.includes(" office ") && clientId === own?.clientId);
  },
};

declare global {
  var app: typeof exposed;
}
globalThis.app = exposed;
client.watch(web.Likes(user), (likes) => exposed.likes.push(Number(likes)));

function Summary() {
  const { state, pending } = useOfflineStatus();
  const likes = useLive(web.Likes(user));
  const items = useLive(web.Items(user));
  return `${state}, ${pending} pending, ${String(likes)} likes, ${String(items?.length)} items`;
}

const [album, film] = [query.get("album"), query.get("film")];
root.render(
  <MartinelliProvider client={client}>{album ? <Album name={album} /> : film ? <Film name={film} /> : <Summary />}</MartinelliProvider>,
);
