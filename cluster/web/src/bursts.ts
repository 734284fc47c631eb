// What keeps the cost of many unawaited writes in proportion to their number.

/** Up to so many writes of a variable may be under way, and still show one by one. */
const fewWrites = 64;
const shortestPause = 16;
/** The milliseconds that each write under way adds to the pause. Showing a write takes far less. */
const pausePerWrite = 0.02;

/** Decides when a value is shown. That takes time for each element and each write under way, so a burst shows in batches. */
export class Pacer {
  readonly #show: () => void;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(show: () => void) {
    this.#show = show;
  }

  /** Shows the value now or soon. With no writes under way it is always now. */
  request(writes: number): void {
    const isBurst = writes > (this.#timer === undefined ? fewWrites : 0);
    if (isBurst) this.#timer ??= setTimeout(() => this.flush(), shortestPause + writes * pausePerWrite);
    else this.#showNow();
  }

  /** Shows a value that waits. */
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

/** Lets some tasks run at a time, in the order of their arrival. */
export class Semaphore {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(places: number) {
    this.#free = places;
  }

  /** Waits for a place, which stays taken until `done` settles. */
  async enter(done: Promise<unknown>): Promise<void> {
    if (this.#free-- <= 0) await new Promise<void>((admit) => this.#waiting.push(admit));
    const leave = () => {
      this.#free++;
      this.#waiting.shift()?.();
    };
    done.then(leave, leave);
  }
}
