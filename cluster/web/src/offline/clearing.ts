import { MartinelliError } from "../errors.js";
import { sleep } from "../retry.js";
import { cleared, type NodeStatus } from "./messages.js";

/** What a tab knows of deletions of its database. It goes by the statuses, since a host may end without a word. */
export class Clearing {
  /** The last status, if its node has no database. */
  #status: NodeStatus | undefined;
  #recoveries = 0;
  #lost = 0;
  /** The loss with which a flush has failed. */
  #reported: MartinelliError | undefined;
  /** Says how many changes have ended with a node that had no database. */
  loss: MartinelliError | undefined;

  note(status: NodeStatus): void {
    const last = this.#status;
    this.#status = status.storage?.name === cleared ? status : undefined;
    if (!last || this.#status) return;
    this.#recoveries++; // No node gets its database back, so this is the next.
    if (last.pending === 0) return;
    this.#lost += last.pending;
    const message = `The browser has deleted the database, and the silos have not confirmed ${this.#lost} of its changes. Make again what is missing`;
    this.loss = new MartinelliError({ code: "Lost", message, fate: "unknown", data: { changes: this.#lost } });
  }

  /** Sleeps, and begins again if there was no database for some of the time. */
  readonly sleep: typeof sleep = async (time, signal) => {
    let before;
    do {
      before = this.#recoveries;
      await sleep(time, signal);
    } while (!signal.aborted && (this.#status || this.#recoveries !== before));
  };

  /** Waits for a flush, and fails if there is a loss that none had reported when it began. */
  async check(flush: Promise<void>): Promise<void> {
    const reported = this.#reported;
    await flush;
    if (!this.loss || this.loss === reported) return;
    this.#reported = this.loss;
    throw this.loss;
  }
}
