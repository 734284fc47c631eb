// Two helpers that keep the cost of a burst of unawaited writes in proportion to their number. Pacer limits how often a watched value
// is computed and shown (thin.ts, offline/topic.ts). Semaphore limits the writes that are open on the socket (thin.ts).

/** With up to this many unfinished writes of a variable, each change shows at once. */
const fewWrites = 64;
/** The minimum delay before a value is shown during a burst, in milliseconds. */
const minDelay = 16;
/** The milliseconds that each write in progress adds to the delay. Showing a write takes far less. */
const delayPerWrite = 0.02;

/** Decides when a value is shown. Showing takes time for each element and each unfinished write, so a burst shows in batches. */
export class Pacer {
  readonly #show: () => void;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(show: () => void) {
    this.#show = show;
  }

  /** Shows the value now, or after a delay. `writes` is the number of unfinished writes. With none, the value always shows now. */
  request(writes: number): void {
    // Once a delay runs, the burst lasts until that delay ends or no write is left.
    const isBurst = writes > (this.#timer === undefined ? fewWrites : 0);
    if (isBurst) this.#timer ??= setTimeout(() => this.flush(), minDelay + writes * delayPerWrite);
    else this.#showNow();
  }

  /** Shows the value now if a delay is running. */
  flush(): void {
    if (this.#timer !== undefined) this.#showNow();
  }

  cancel(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #showNow(): void {
    this.cancel();
    this.#show();
  }
}

/** Limits the number of concurrent tasks, and admits them in order of arrival. */
export class Semaphore {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(permits: number) {
    this.#free = permits;
  }

  /** Waits for a permit, which stays taken until `done` settles. */
  async enter(done: Promise<unknown>): Promise<void> {
    if (this.#free-- <= 0) await new Promise<void>((admit) => this.#waiting.push(admit));
    const leave = () => {
      this.#free++;
      this.#waiting.shift()?.();
    };
    done.then(leave, leave);
  }
}
