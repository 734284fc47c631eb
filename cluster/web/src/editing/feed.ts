// The receiving half of an open text or list (document.ts). outbox.ts is the sending half. Deltas come from a silo over the socket, or
// from the "node": the edge node in the browser, reached through this tab's offline store (offline/tab.ts). "The copy" is the
// document's replica. The node "overtakes" the silos by first fetching all that they have at that moment.
//
// On a new connection a text sends a sketch (sketch.ts) of what it has, so that the silo sends only the rest.
//
// The feed depends on the state of the node, its "phase":
//
//  - "unavailable": it watches a silo.
//  - "loading": it watches a silo too, unless the copy is from a node already. Then it waits for the next node.
//  - "running": it watches the node. If the copy is from a silo, the node overtakes first, so that the copy does not go
//    back. The watch at the silo lasts until the node's first value.
//
// A Batch with a `seed` is a whole state. A silo answers a sketch with the missing deltas and a `sum`, the hash of its
// whole state. Or it answers `again`, which ends the watch and asks for a new sketch.

import { type MartinelliError, typed } from "../errors.js";
import type { Tab } from "../offline/tab.js";
import { requestFor, type Session, type Target } from "../protocol.js";
import { onAbort, sessionChanged, sleep } from "../retry.js";
import { closed, type Socket } from "../socket.js";
import type { Batch, Delta } from "./delta.js";
import { Facts, narrowest } from "./sketch.js";

/** The delay before the feed restarts after an error that may be temporary, in milliseconds. */
const retryTime = 5000;

/** The two ways to one variable, the socket and the node. The feed and the outbox of a document share it. */
export class Routes {
  #session: Session | undefined;
  /** The source of the document's replica. */
  source: "silo" | "node" | undefined;
  /** The node was built without this type of variables. */
  isUnsupported = false;

  constructor(
    readonly target: Target,
    readonly socket: Socket,
    readonly tab: Tab | undefined,
  ) {}

  /** The edge node, unless it cannot run. */
  get node(): Tab | undefined {
    return this.isUnsupported || this.tab?.status.state === "unavailable" ? undefined : this.tab;
  }

  /** Throws if the socket has come back as another user, or to another cluster. */
  checkSession(): void {
    this.#session ??= this.socket.session;
    if (this.socket.session && this.#session !== this.socket.session) throw sessionChanged();
  }
}

/** The document, as its feed sees it. */
export interface Reader {
  /** A whole state replaces the copy, unless `mayBeOlder`. */
  receive(batch: Batch, mayBeOlder: boolean): void;
  /** Returns all deltas that were received or saved, for a sketch. With undefined, the silo must send its whole state. */
  known(): readonly Delta[] | undefined;
  fail(error: MartinelliError): void;
  /** Resolves when the node has answered the writes so far. */
  stored(): Promise<unknown>;
}

/**
 * Brings the deltas of a variable: from the edge node, or else from a silo.
 *
 * The page shows the silo's deltas while the node loads. It then joins the deltas of both, until the node has overtaken the silos.
 */
export class Feed {
  readonly #routes: Routes;
  readonly #reader: Reader;
  readonly #life: AbortSignal;
  /** The result of `#phaseNow` at the last restart. The feed restarts when that changes. */
  #phase = "";
  #stopSilo: (() => void) | undefined;
  /** It aborts at the next restart. */
  #attempt = new AbortController();

  constructor(routes: Routes, reader: Reader, life: AbortSignal) {
    this.#routes = routes;
    this.#reader = reader;
    this.#life = life;
  }

  start(): void {
    const { socket, tab } = this.#routes;
    const adapt = () => this.#phase === this.#phaseNow() || this.restart();
    const forget = tab ? tab.onStatus(adapt) : socket.listen(adapt);
    onAbort(this.#life, () => {
      forget();
      this.#leaveSilo();
      this.#attempt.abort();
    });
    this.restart();
  }

  /** Compares the copy with the whole state again. */
  restart(): void {
    if (this.#life.aborted) return;
    this.#attempt.abort();
    const { signal } = (this.#attempt = new AbortController());
    this.#phase = this.#phaseNow();
    if (this.#phase === "closed") {
      this.#reader.fail(closed());
    } else if (this.#phase === "running") {
      // Wait for the node's answers first. A state from before the answer to a repeated write would not tell whether that write
      // was refused since.
      void this.#reader.stored().then(() => signal.aborted || this.#watchNode(signal, false));
    } else if (this.#phase === "unavailable" || this.#routes.source !== "node") {
      this.#watchSilo();
    }
  }

  /** Returns the state of the node: "loading", "running", "unavailable" (also if the client has none) or "closed". */
  #phaseNow(): string {
    const { socket, tab } = this.#routes;
    const state = tab?.status.state ?? (socket.connection.status === "closed" ? "closed" : "unavailable");
    if (this.#routes.isUnsupported && state !== "closed") return "unavailable";
    return ["connecting", "online", "offline"].includes(state) ? "running" : state;
  }

  /**
   * Watches the deltas at a silo. `width` is that of the first sketch. With Infinity there is none, and the silo sends the whole
   * state.
   */
  #watchSilo(width = narrowest): void {
    const routes = this.#routes;
    /** The facts that the sketch was made of, until the silo answers it. Writes that are saved meanwhile may be missing in the answer. */
    let sketched: Facts | undefined;
    this.#leaveSilo();
    this.#stopSilo = routes.socket.follow({
      begin: () => {
        routes.checkSession();
        const known = this.#reader.known();
        const facts = known && new Facts(known);
        const sketch = facts?.sketch(width) ?? "";
        sketched = sketch ? facts : undefined;
        return { ...requestFor("watch", routes.target), method: "deltas", after: `sketch:${sketch}` };
      },
      update: (update) => {
        const { again, sum, deltas } = update as Batch;
        if (sum) sketched?.add(deltas);
        // The checksums differ if the silo lacks something that the page has. Only the silo's whole state shows what is missing.
        if (again || (sum && sum !== sketched?.sum())) {
          // `again` in answer to a sketch says that the sketch was too narrow. Later it says that the silo has lost
          // track.
          this.#watchSilo(!again ? Infinity : sketched ? 8 * width : narrowest);
          return;
        }
        [sketched, width] = [undefined, narrowest];
        const isFirst = this.#routes.source !== "silo";
        this.#routes.source = "silo";
        if (isFirst && this.#phase === "running") this.restart(); // The node has to overtake this.
        // With a node, the silo's state may lack edits that wait in the node. So it must not replace the copy.
        this.#reader.receive(update as Batch, routes.node !== undefined);
      },
      fail: (error) => (sketched && error.code === "TooLarge" ? this.#watchSilo(Infinity) : this.#siloFailed(error)),
    });
  }

  #siloFailed(error: MartinelliError): void {
    const { node, source } = this.#routes;
    if (node && error.code !== "Denied") return; // The node may have a variable that Silo.API does not serve.
    // Other errors may be temporary, as in a rolling upgrade, and must not cost unsaved edits.
    const isFinal = !source || ["Denied", "Deleted", "SessionChanged"].includes(error.code);
    const { signal } = this.#attempt;
    if (isFinal) this.#reader.fail(error);
    else void sleep(retryTime, signal).then(() => signal.aborted || this.restart());
  }

  #leaveSilo(): void {
    this.#stopSilo?.();
    this.#stopSilo = undefined;
  }

  /**
   * Watches the deltas at the node. If the copy is from a silo, the node must overtake first. While it cannot, a second watch with
   * `mayBeOlder` brings what the node has meanwhile, and the document joins that.
   */
  #watchNode(signal: AbortSignal, mayBeOlder: boolean): void {
    let overtake = this.#routes.source === "silo" && !mayBeOlder;
    const meanwhile = new AbortController();
    const stop = this.#routes.tab?.requests.begin(
      { op: "watch", target: { ...this.#routes.target, deltas: true }, overtake },
      {
        value: (json) => {
          if (!mayBeOlder) {
            meanwhile.abort();
            this.#leaveSilo();
            this.#routes.source = "node";
          }
          try {
            this.#reader.receive(JSON.parse(json) as Batch, mayBeOlder);
          } catch (error) {
            this.#reader.fail(typed(error));
          }
        },
        // The node has no copy, or cannot reach a silo to overtake. This watch stays open, and the node keeps trying.
        missing: () => {
          if (overtake && !meanwhile.signal.aborted) this.#watchNode(meanwhile.signal, true);
          overtake = false;
        },
        end: (error) => {
          this.#routes.isUnsupported = error?.code === "Unsupported";
          if (this.#routes.isUnsupported) this.restart();
          else this.#reader.fail(error ?? closed());
        },
      },
    );
    onAbort(signal, () => {
      meanwhile.abort();
      stop?.();
    });
  }
}
