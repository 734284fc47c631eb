// A worker that has lost IndexedDB never gets it back (../storage-window.ts). So a worker (worker.ts) checks IndexedDB when its node fails
// to store something, and asks for its own replacement if that is gone. The next host finds the database intact, with the tabs' receipts.
import { lostStorage } from "../storage-window.js";
import { cleared, type NodeStatus, ownPrefix } from "./messages.js";
import type { EdgeNode } from "./program.js";

/** The requests that store nothing. They often fail, as for lack of a copy. */
const readingOps = new Set<unknown>(["read", "follow", "overtake"]);

/**
 * Returns a node that calls `lost` instead of reporting a failure that is due to the lost storage. Such a request stays unanswered, so its
 * tab repeats it at the next host.
 */
export function guardStorage(node: EdgeNode, store: string, lost: (error: DOMException) => void): EdgeNode {
  let isCleared = false;

  async function check(): Promise<void> {
    if (isCleared) return; // The node has the only copy of its changes, and must stay.

    // It opens the node's own database. On a full disk, opening a new one may fail with the same error, and each new worker would end.
    const error = await lostStorage(globalThis, store);
    if (error) await new Promise(() => lost(error));
  }

  return async (request, signal, changed) => {
    const answer = await node(request, signal, changed).catch(async (error: unknown) => {
      if (!readingOps.has(request.op)) await check();
      throw error;
    });

    if (request.op === "read" && request.name === `${ownPrefix}status`) {
      const { storage } = JSON.parse(answer) as NodeStatus;
      isCleared = storage?.name === cleared;
      if (storage) void check(); // Waiting would let a later status overtake this one.
    }
    return answer;
  };
}
