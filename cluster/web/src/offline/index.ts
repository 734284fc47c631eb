// The entry point `@martinelli/client/offline`. It puts a "node" between the client and the silos: the application's edge node,
// compiled to WebAssembly. The node keeps copies and pending changes in IndexedDB. A "store" is the database of one user.
//
// Each tab starts a worker (line.ts, worker.ts). One of the workers, the "host", holds the Web Lock named "office", runs the node, and
// serves all tabs over a BroadcastChannel (host.ts, messages.ts). In each tab a Tab (tab.ts) is the client's Store. It falls back on
// the thin store (../thin.ts), which asks the silos, while the node loads or if the node cannot run.

import { settingsKey } from "../calls.js";
import { type Offline, socketKey } from "../client.js";
import { DeviceFiles } from "../files/device.js";
import { Uploader } from "../files/uploader.js";
import { addressesOf, tokenOf } from "../http.js";
import type { ThinStore } from "../thin.js";
import { storageManager, storeOf, type StoreName } from "./erase.js";
import { built, type NodeFiles } from "./files.js";
import { BrowserLine, type Connect } from "./line.js";
import { cleared, type Settings } from "./messages.js";
import { Tab } from "./tab.js";
import type { OfflineStore } from "./types.js";

export type { NodeFiles, StoreName };
export { erase } from "./erase.js";
export type { Group, OfflineStatus, OfflineStore, PendingChanges, Refusal } from "./types.js";
export { keysOf, Pending, Refusals } from "./types.js";

export interface OfflineOptions extends StoreName {
  /** Where `Silo.Edges` is served. The default is "/edge" at the hosts of the client's `url`. */
  sync?: string | readonly string[] | undefined;
  /** For how many milliseconds the node shows a copy that no silo has confirmed. The default is 30 days. */
  keep?: number | undefined;
  /** How many bytes of changes may wait for the silos. The default is 64 MiB. */
  maxPending?: number | undefined;
  /** How many bytes of shown files stay on the device, each counted as at least 64 KiB. The default is 256 MiB. Uploads do not count. */
  maxFiles?: number | undefined;
  /** STUN and TURN servers, by which friends in different networks connect. The default is none. */
  iceServers?: RTCIceServer[] | undefined;
  /** The default is what the Vite plugin has built. */
  node?: NodeFiles | undefined;
}

const defaultKeep = 30 * 24 * 3600_000;

/** The option `offline` of `createClient`: variables and views then live in the browser, and all tabs of the user share them. */
export function offline(options: OfflineOptions): Offline<OfflineStore> {
  const { user, keep = 0, maxPending = 0, maxFiles = 256 << 20, iceServers = [], node = built } = options;
  const store = storeOf(options);
  if (!node) throw new TypeError("There is no node. Add martinelli() of @martinelli/client/vite to Vite's plugins, or set the option node");
  return (thin, client) => {
    // A server that renders the page starts no node, so any base will do there.
    const absolute = (url: string) => new URL(url, typeof location === "undefined" ? "http://localhost" : location.href).href;
    const edges = options.sync
      ? [options.sync].flat().map(absolute)
      : addressesOf(client).map((url) => new URL("/edge", absolute(url)).href);
    const sync = edges.map((url) => url.replace(/^http/, "ws")).join(",");
    const wasm = absolute(node.wasm);
    // When the page was loaded, and not now: an old tab may make a new client.
    const opened = performance.timeOrigin;
    const settings: Settings = { store, user, sync, keep, maxPending, wasm, loader: absolute(node.loader), build: wasm, opened };
    const install = () => {
      if (!node.serviceWorker || !("serviceWorker" in navigator)) return;
      navigator.serviceWorker.register(new URL(node.serviceWorker, wasm)).catch((error: unknown) => {
        console.warn("This page will not load offline, because its service worker has failed:", error);
      });
    };
    const { relay } = node;
    const connect: Connect | undefined = relay && ((port, life) => relay(port, iceServers, life));
    const { socket } = thin as Partial<ThinStore>;
    const hasStorage = "indexedDB" in globalThis && typeof document !== "undefined" && "locks" in navigator;
    const files = socket && hasStorage ? new DeviceFiles(store, user, { bytes: maxFiles, time: keep || defaultKeep }) : undefined;
    const tab = new Tab(thin, new BrowserLine(settings, () => tokenOf(client), install, connect), client.timeout, user, files);
    if (socket && files) new Uploader(files, { [settingsKey]: client, [socketKey]: socket }, socket, tab);
    protectUnsentChanges(tab);
    return tab;
  };
}

/**
 * Has the browser warn before the user leaves a page with changes that are only in memory. It also asks for persistent storage once
 * changes wait offline.
 */
function protectUnsentChanges(tab: Tab): void {
  if (typeof document === "undefined") return;
  const confirmLeaving = (event: Event) => event.preventDefault();
  let hasAsked = false;
  tab.onStatus(({ state, pending, unsaved, storageError }) => {
    const isOnlyInMemory =
      storageError?.code === cleared ? pending + unsaved > 0 : unsaved > 0 && ["loading", "connecting"].includes(state);
    if (isOnlyInMemory) addEventListener("beforeunload", confirmLeaving);
    else removeEventListener("beforeunload", confirmLeaving);
    // Firefox prompts the user for persistent storage, so request it only when there are changes that could be lost.
    if (hasAsked || state !== "offline" || pending === 0) return;
    hasAsked = true;
    storageManager()
      ?.persist?.()
      .catch(() => undefined);
  });
}
