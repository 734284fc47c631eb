import { type MartinelliError, typed } from "../errors.js";
import type { Tab } from "../offline/tab.js";
import { requestFor, type Session, type Target } from "../protocol.js";
import { onAbort, sessionChanged, sleep } from "../retry.js";
import { closed, type Socket } from "../socket.js";
import type { Batch, Delta } from "./delta.js";
import { Facts, narrowest } from "./sketch.js";

const retryTime = 5000;

/** The ways to a variable. */
export class Routes {
  #session: Session | undefined;
  /** Where the copy is from. */
  source: "silo" | "node" | undefined;
  /** The node was built without this type of variables. */
  isUnsupported = false;

  constructor(
    readonly target: Target,
    readonly socket: Socket,
    readonly tab: Tab | undefined,
  ) {}

  /** The offline node, unless it cannot run. */
  get node(): Tab | undefined {
    return this.isUnsupported || this.tab?.status.state === "unavailable" ? undefined : this.tab;
  }

  /** Throws if the socket has come back as another user, or to another cluster. */
  checkSession(): void {
    this.#session ??= this.socket.session;
    if (this.socket.session && this.#session !== this.socket.session) throw sessionChanged();
  }
}

export interface Reader {
  /** A whole state replaces the copy, unless `mayBeOlder`. */
  receive(batch: Batch, mayBeOlder: boolean): void;
  /** Returns all that was received or saved, if a silo may send only what that lacks. */
  known(): readonly Delta[] | undefined;
  fail(error: MartinelliError): void;
  /** Resolves when the node has answered the writes so far. */
  stored(): Promise<unknown>;
}

/**
 * Brings the deltas of a variable: from the offline node, or else from a silo.
 *
 * The page paints from the silo while the node loads. It then joins both, until the node has overtaken the silos.
 */
export class Feed {
  readonly #routes: Routes;
  readonly #reader: Reader;
  readonly #life: AbortSignal;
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
      // A state from before the answer to a repeated write would not tell whether that was refused since.
      void this.#reader.stored().then(() => signal.aborted || this.#watchNode(signal, false));
    } else if (this.#phase === "unavailable" || this.#routes.source !== "node") {
      this.#watchSilo();
    }
  }

  #phaseNow(): string {
    const { socket, tab } = this.#routes;
    const state = tab?.status.state ?? (socket.connection.status === "closed" ? "closed" : "unavailable");
    if (this.#routes.isUnsupported && state !== "closed") return "unavailable";
    return ["connecting", "online", "offline"].includes(state) ? "running" : state;
  }

  /** `width` is that of the first sketch. With Infinity there is none, and the silo sends the whole state. */
  #watchSilo(width = narrowest): void {
    const routes = this.#routes;
    /** What the sketch stands for, until that is answered. Writes that are saved meanwhile may be missing in the answer. */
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
        // The sums differ if the silo lacks something. Only its whole state says what.
        if (again || (sum && sum !== sketched?.sum())) {
          this.#watchSilo(!again ? Infinity : sketched ? 8 * width : narrowest);
          return;
        }
        [sketched, width] = [undefined, narrowest];
        const isFirst = this.#routes.source !== "silo";
        this.#routes.source = "silo";
        if (isFirst && this.#phase === "running") this.restart(); // The node has to overtake this.
        this.#reader.receive(update as Batch, routes.node !== undefined);
      },
      fail: (error) => (sketched && error.code === "TooLarge" ? this.#watchSilo(Infinity) : this.#siloFailed(error)),
    });
  }

  #siloFailed(error: MartinelliError): void {
    const { node, source } = this.#routes;
    if (node && error.code !== "Denied") return; // It may still have what Silo.API does not serve.
    // Other errors may pass, as in a rolling upgrade, and must not cost unsaved edits.
    const isFinal = !source || ["Denied", "Deleted", "SessionChanged"].includes(error.code);
    const { signal } = this.#attempt;
    if (isFinal) this.#reader.fail(error);
    else void sleep(retryTime, signal).then(() => signal.aborted || this.restart());
  }

  #leaveSilo(): void {
    this.#stopSilo?.();
    this.#stopSilo = undefined;
  }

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
