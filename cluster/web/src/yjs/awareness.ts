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

/** The client ids of Yjs are below this. */
const firstSubstitute = 2 ** 32;
/** How many ids stay with one principal. A room has no more values. */
const mostIds = 256;

/** Keeps an awareness equal to a room. The room orders and expires states, so the clocks of the awareness protocol are not used. */
export class Bridge {
  /** By the client ids of Yjs. */
  peers = new Map<number, Peer<AwarenessValue>>();
  readonly #awareness: Awareness;
  /** Who has shown under each client id. Members choose their ids, so one can claim another's. */
  readonly #owners = new Map<number, string>();
  #lastSubstitute = firstSubstitute;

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

  /** Gives each new id to the principal who claims it, unless several do. */
  #assign(others: readonly Peer<AwarenessValue>[]): void {
    for (const { principal, value } of others) {
      const client = Number(value.client);
      if (this.#owners.has(client) || client >= firstSubstitute) continue;
      if (others.some((peer) => peer.value.client === value.client && peer.principal !== principal)) continue;
      this.#owners.set(client, principal);
      for (const [old] of [...this.#owners].filter(([, owner]) => owner === principal).slice(0, -mostIds)) this.#owners.delete(old);
    }
  }

  #take(others: readonly Peer<AwarenessValue>[]): void {
    const { states, meta, clientID } = this.#awareness;
    const before = this.peers;
    const change = { added: [] as number[], updated: [] as number[], removed: [] as number[] };
    const substitutes = new Map([...before].filter(([client]) => client >= firstSubstitute).map(([client, { id }]) => [id, client]));
    this.#assign(others);
    // Of one principal's peers, the one that shows under a client id keeps it.
    const holders = others.filter((peer) => before.get(Number(peer.value.client))?.id === peer.id);
    this.peers = new Map();
    for (const peer of new Set([...holders, ...others])) {
      const claimed = Number(peer.value.client);
      const isOwn = this.#owners.get(claimed) === peer.principal;
      if (claimed === clientID || (isOwn && this.peers.has(claimed))) continue;
      const client = isOwn ? claimed : (substitutes.get(peer.id) ?? ++this.#lastSubstitute);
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
