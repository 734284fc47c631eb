// Carries the awareness of Yjs (each user's caret, name and the like) through a room (../presence.ts). YjsProvider (index.ts) makes a
// Bridge if it is given a room. Yjs keys states by client ids, which each member chooses, so one user could claim another's. An id
// therefore belongs to the first principal who alone claims it, and other claims show under "substitute" ids.

import type { Awareness } from "y-protocols/awareness";

import type { Peer, Presence } from "../presence.js";

/** The value of a room that carries awareness. In Go it is `struct { Client int64; State string }`. */
export interface AwarenessValue {
  client: bigint;
  /** The awareness state, as JSON. */
  state: string;
}

/** Parses a peer's state. It returns null for anything but a JSON object, because editors expect an object. */
function stateOf({ value }: Peer<AwarenessValue>): object | null {
  try {
    const state: unknown = JSON.parse(value.state);
    return typeof state === "object" ? state : null;
  } catch {
    return null;
  }
}

/** Substitute ids are above this, and the client ids of Yjs below. */
const firstSubstitute = 2 ** 32;
/** How many ids stay reserved for one principal. A room holds no more values than that. */
const maxIds = 256;

/** Keeps an awareness equal to a room. The room orders and expires states, so the clocks of the awareness protocol are not used. */
export class Bridge {
  /** The peers, by their Yjs client ids. */
  peers = new Map<number, Peer<AwarenessValue>>();
  readonly #awareness: Awareness;
  /** The principal that each client id belongs to. */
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
      for (const [old] of [...this.#owners].filter(([, owner]) => owner === principal).slice(0, -maxIds)) this.#owners.delete(old);
    }
  }

  /** Writes the room's peers into the awareness, and emits the events that Yjs would. */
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
