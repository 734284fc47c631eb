// A "line" connects a Tab (tab.ts) with the "host": the one worker, among those of all tabs, that runs the edge node on the user's
// database (the "store"). The line says "hello" on the store's BroadcastChannel, takes a host that announces itself, and seeks another
// when that host's Web Lock is released (locks.ts). It also starts this tab's own worker (worker.ts), which may become the host,
// restarts it after a failure, and supplies it with tokens and with connections of WebRTC.
//
// All tabs hear all messages of the channel, and each message of a host has that host's id. A worker fails in one of
// three stages: "download" of the program, "open" of the database, or "run" of the node. It may also lose its "storage" (storage.ts).
// That does not keep the tab from using another tab's host.
//
// A page in the back/forward cache hears no messages, and WebKit releases its locks. Hosts then take the tab for closed. So when
// the page returns, the line joins again under a new name, unless the store was erased meanwhile (cache-marker.ts).

import { fromProblem, MartinelliError, type Problem } from "../errors.js";
import { isAborted } from "../locks.js";
import { onAbort } from "../retry.js";
import { repairStorage, withStorageWorker } from "../storage-window.js";
import { onLateErasure, setCacheMarker } from "./cache-marker.js";
import { hold, lockName, onReleased } from "./locks.js";
import type { Announcement, FromHost, FromWorker, Message, Settings, Stage, ToHost, ToWorker } from "./messages.js";

/** Receives the messages and state changes of a tab's hosts. */
export interface LineListener {
  /** A host's messages begin with one announcement. Its last answers and statuses may come after `down`. */
  message(message: FromHost): void;
  /** There is currently no host. If there is an error, no new host is expected. */
  down(error?: MartinelliError): void;
  /** The page has returned from the back/forward cache. Answers may be lost, and no host knows which writes the tab has made. */
  returned(): void;
  erased(): void;
}

/** Connects a tab with whichever worker has the store. It never calls its listener from `open` or `send`. */
export interface Line {
  readonly tab: string;
  open(listener: LineListener, life: AbortSignal): void;
  send(message: ToHost): void;
}

/** Runs a connection of WebRTC for a worker, until `life` aborts. */
export type Connect = (port: MessagePort, life: AbortSignal) => void;

/** How often a tab starts a worker again whose node has crashed. */
const maxCrashes = 3;
const maxDelay = 30_000;

function newTabName(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}

/** The browser's implementation of Line, the connection between a tab and its host. It also runs this tab's worker. */
export class BrowserLine implements Line {
  tab = newTabName();
  readonly #settings: Settings;
  readonly #token: () => Promise<string | undefined>;
  readonly #onLoaded: () => void;
  readonly #connect: Connect | undefined;
  #listener!: LineListener;
  #life!: AbortSignal;
  /** Aborting it releases the locks and the channel that belong to the current name of the tab. */
  #membership = new AbortController();
  #channel: BroadcastChannel | undefined;
  #host: string | undefined;
  /**
   * The present host, or the one that has just ended. Its last answers may come after the release of its lock. They count, because a
   * next host with a new database would not recognize a repeated write. Its last status counts too: it says whether changes were lost
   * with that host.
   */
  #lastHost: string | undefined;
  /** Aborting it ends the worker and its connections. */
  #worker: AbortController | undefined;
  #restart: ReturnType<typeof setTimeout> | undefined;
  readonly #failures = { download: 0, open: 0, run: 0, storage: 0 };
  /** Why this tab cannot be the host. */
  #error: MartinelliError | undefined;

  constructor(settings: Settings, token: () => Promise<string | undefined>, onLoaded: () => void, connect?: Connect) {
    this.#settings = settings;
    this.#token = token;
    this.#onLoaded = onLoaded;
    this.#connect = connect;
  }

  open(listener: LineListener, life: AbortSignal): void {
    this.#listener = listener;
    this.#life = life;
    onAbort(life, () => this.#leave());

    const start = async () => {
      this.#followPage();
      await this.#join();
    };
    this.#reportFailure(start());
  }

  #reportFailure(joining: Promise<void>): void {
    joining.catch((cause: unknown) => {
      if (isAborted(cause)) return; // The page was left before it had joined. It joins when it returns.
      const message = "This page has no workers or no Web Locks. Serve it by HTTPS or from localhost, and allow it to store data";
      this.#listener.down(new MartinelliError({ code: "NoStorage", message, fate: "not-run", cause }));
    });
  }

  send(message: ToHost): void {
    if (this.#host) this.#post({ ...message, host: this.#host });
  }

  #post(message: Message): void {
    if (!this.#life.aborted) this.#channel?.postMessage(message);
  }

  #followPage(): void {
    const signal = this.#life;
    // A frozen tab would keep the store locked without serving other tabs.
    document.addEventListener("freeze", () => this.#stopWorker(), { signal });
    document.addEventListener("resume", () => this.#startWorker(), { signal });

    let wasErased = () => false;
    const hide = ({ persisted }: PageTransitionEvent) => {
      this.#stopWorker();
      if (persisted) wasErased = setCacheMarker(this.#settings.store);
    };
    const show = ({ persisted }: PageTransitionEvent) => {
      if (!persisted) return;

      if (wasErased()) {
        this.#listener.erased();
        return;
      }

      this.#rejoin();
      onLateErasure(wasErased, signal, () => this.#listener.erased());
    };
    addEventListener("pagehide", hide, { signal });
    // Listen in the capture phase, to run before the application's listeners, which may write.
    addEventListener("pageshow", show, { signal, capture: true });
  }

  async #join(): Promise<void> {
    const { signal } = this.#membership;
    await hold(lockName(this.#settings.store, "tab", this.tab), signal);
    if (signal.aborted) return;

    this.#channel = new BroadcastChannel(this.#settings.store);
    this.#channel.onmessage = ({ data }: MessageEvent<Message>) => this.#receive(data);
    this.#post({ type: "hello" });
    this.#startWorker();
  }

  #leave(): void {
    this.#membership.abort();
    this.#stopWorker();
    this.#channel?.close();
    this.#channel = undefined;
    this.#host = undefined;
    this.#lastHost = undefined;
  }

  #rejoin(): void {
    this.#leave();
    this.#membership = new AbortController();
    this.tab = newTabName();
    this.#reportFailure(this.#join());
    this.#listener.returned();
  }

  #receive(message: Message): void {
    if (message.type === "hello" || message.type === "ask" || message.type === "stop") return;
    if (message.type === "erase") this.#listener.erased();
    else if (message.type === "host") this.#consider(message);
    else if (message.host === (["end", "status"].includes(message.type) ? this.#lastHost : this.#host)) this.#listener.message(message);
  }

  /** Takes an announced host, unless this tab has one, or the host is of another build whose tabs are all older than this tab. */
  #consider(announcement: Announcement & { host: string }): void {
    const { store, build, opened } = this.#settings;
    // Such a host may lack this build's variables. It resigns when this tab's worker has loaded. If that worker has
    // failed, the tab takes any host. `since` is when the newest tab of the host's build was opened.
    const isOutdated = announcement.build !== build && announcement.since < opened && !this.#error;
    if (this.#host || isOutdated) return;
    this.#host = this.#lastHost = announcement.host;
    this.#failures.storage = 0;
    onReleased(lockName(store, "host", this.#host), this.#membership.signal, () => {
      this.#host = undefined;
      this.#seekHost();
    });
    this.#listener.message(announcement);
  }

  /** Without a host, it tells the listener so, and asks for an announcement. */
  #seekHost(): void {
    if (this.#host) return;
    this.#listener.down(this.#error);
    this.#post({ type: "hello" });
  }

  #startWorker(): void {
    if (this.#worker || !this.#channel) return;
    const worker = withStorageWorker(() => new Worker(new URL("./worker.js", import.meta.url), { type: "module" }));
    const { signal } = (this.#worker = new AbortController());
    onAbort(signal, () => worker.terminate());
    const tell = (message: ToWorker) => worker.postMessage(message);
    let stage: Stage = "download";
    worker.onerror = ({ message }) => {
      const detail = message || "The worker cannot be loaded. Check the network, and worker-src of the Content-Security-Policy";
      this.#failed(stage, { name: "NodeFailed", detail, fate: "not-run" });
    };
    worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
      if (data.type === "failed") {
        this.#failed(data.stage, data.problem);
      } else if (data.type === "connect") {
        this.#connect?.(data.port, signal);
      } else if (data.type === "token") {
        this.#token().then(
          (token = "") => tell({ ...data, token, failure: "" }),
          (error: unknown) => tell({ ...data, token: "", failure: `the option token has failed: ${String(error)}` }),
        );
      } else {
        stage = "run";
        this.#error = undefined;
        this.#onLoaded();
      }
    };
    tell({ type: "start", settings: this.#settings, hasRelay: this.#connect !== undefined && "RTCPeerConnection" in globalThis });
  }

  #stopWorker(): void {
    clearTimeout(this.#restart);
    this.#worker?.abort();
    this.#worker = undefined;
  }

  /**
   * Handles a failure of this tab's worker. A crashed node restarts at once, a few times. A download is tried again
   * after a delay. So is lost storage, which counts as an error only if several new workers lack it too. A failure to open the database
   * is not tried again here.
   */
  #failed(stage: Stage, problem: Problem): void {
    this.#stopWorker();
    const failures = ++this.#failures[stage];
    if (stage === "run" && failures <= maxCrashes) {
      this.#startWorker();
      return;
    }

    if (stage === "storage") void repairStorage();
    const pause = Math.min(250 * 2 ** failures, maxDelay);
    if (stage === "download" || stage === "storage") this.#restart = setTimeout(() => this.#startWorker(), pause);
    if (stage === "storage" && failures <= maxCrashes) return;

    this.#error = fromProblem({ ...problem, fate: "not-run" });
    this.#seekHost();
  }
}
