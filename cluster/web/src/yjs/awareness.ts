import type { Awareness } from "y-protocols/awareness";

import type { Peer, Presence } from "../presence.js";

/** The value of a room that carries awareness. In Go it is `struct { Client int64; State string }`. */
export interface AwarenessValue {
  client: bigint;
  /** JSON. */
  state: string;
}

/** Returns nothing for what is no JSON object, because editors expect one. */
function stateOf({ value }: Peer<AwarenessValue>): object | null {
  try {
    const state: unknown = JSON.parse(value.state);
    return typeof state === "object" ? state : null;
  } catch {
    return null;
  }
}

/** Keeps an awareness equal to a room. The room orders and expires states, so the clocks of the awareness protocol are not used. */
export class Bridge {
  /** By the client ids of Yjs. */
  peers = new Map<number, Peer<AwarenessValue>>();
  readonly #awareness: Awareness;

  constructor(awareness: Awareness, member: Presence<AwarenessValue>) {
    this.#awareness = awareness;
    const show = () => {
      const state = awareness.getLocalState();
      member.set(state && { client: BigInt(awareness.clientID), state: JSON.stringify(state) });
    };
    awareness.on("update", (_: unknown, origin: unknown) => origin === this || show());
    awareness.on("destroy", () => member.leave());
    member.onOthers((others) => this.#take(others));
    show();
  }

  #take(others: readonly Peer<AwarenessValue>[]): void {
    const { states, meta, clientID } = this.#awareness;
    const before = this.peers;
    const change = { added: [] as number[], updated: [] as number[], removed: [] as number[] };
    // A peer that shows under a client id keeps it, whoever else claims it.
    const holders = others.filter((peer) => before.get(Number(peer.value.client))?.id === peer.id);
    this.peers = new Map();
    for (const peer of [...holders, ...others]) {
      const client = Number(peer.value.client);
      if (client === clientID || this.peers.has(client)) continue;
      if (before.get(client) !== peer) {
        const state = stateOf(peer);
        if (!state) continue;
        states.set(client, state);
        meta.set(client, { clock: 0, lastUpdated: Infinity });
        (before.has(client) ? change.updated : change.added).push(client);
      }
      this.peers.set(client, peer);
    }
    change.removed = [...before.keys()].filter((client) => !this.peers.has(client));
    for (const client of change.removed) states.delete(client);
    for (const event of ["change", "update"]) this.#awareness.emit(event, [change, this]);
    for (const client of change.removed) meta.delete(client);
  }
}
