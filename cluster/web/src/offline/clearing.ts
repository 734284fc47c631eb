// A browser may delete ("clear") the offline database while the node runs. That node then has its pending changes only in memory, and
// stays until the silos have them, if it can (host.ts). The next node begins with a new database. Each Tab (tab.ts) passes all
// statuses of the node to a Clearing, which counts the changes that were lost in this way.

import { MartinelliError } from "../errors.js";
import { sleep } from "../retry.js";
import { cleared, type NodeStatus } from "./messages.js";

/** Tracks deletions of a tab's database. It relies on the node's statuses, because the worker that runs the node may end without notice. */
export class Clearing {
  /** The last status, if its node has no database. */
  #status: NodeStatus | undefined;
  /** How often a node without a database has been replaced by a node that has one. */
  #recoveries = 0;
  #lost = 0;
  /** The loss with which a flush has failed. */
  #reported: MartinelliError | undefined;
  /** The error that reports how many changes were lost when a node without a database ended. */
  loss: MartinelliError | undefined;

  note(status: NodeStatus): void {
    const last = this.#status;
    this.#status = status.storage?.name === cleared ? status : undefined;
    if (!last || this.#status) return;
    this.#recoveries++; // A node never gets its database back, so this status is from a new node.
    if (last.pending > 0) this.lose(last.pending);
  }

  /** Counts changes or uploads that have gone with a database. */
  lose(changes: number): void {
    this.#lost += changes;
    const message = `The browser has deleted the database, and the silos have not confirmed ${this.#lost} of its changes. Make again what is missing`;
    this.loss = new MartinelliError({ code: "Lost", message, fate: "unknown", data: { changes: this.#lost } });
  }

  /** Like `sleep`, but it starts over if there was no database for some of the time. So a write does not time out for lack of one. */
  readonly sleep: typeof sleep = async (time, signal) => {
    let before;
    do {
      before = this.#recoveries;
      await sleep(time, signal);
    } while (!signal.aborted && (this.#status || this.#recoveries !== before));
  };

  /** Waits for a flush. It then throws the loss, unless an earlier flush had reported that loss before this one began. */
  async check(flush: Promise<unknown>): Promise<void> {
    const reported = this.#reported;
    await flush;
    if (!this.loss || this.loss === reported) return;
    this.#reported = this.loss;
    throw this.loss;
  }
}
