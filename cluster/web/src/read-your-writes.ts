// Session tokens, with which a client reads its own writes of global variables after it has moved to another linked region. http.ts and
// socket.ts call `carry` for each attempt of a request. Only pages that import `readYourWrites` include this file.
//
// A token stands for the writes that a region had when it answered. A request waits until its region has the writes of the tokens that
// it carries, so the token of its answer replaces those. It does not replace the tokens of concurrent requests, which may be newer.

import { MartinelliError, notify } from "./errors.js";

/** The session tokens of one attempt of a request. */
export interface Carried {
  /** The value of the header `Martinelli-Session`. */
  readonly tokens: string;
  /** Takes the token of the answer, if it has one. */
  answered(token: string | null | undefined): void;
  /** Returns the error to report. If the silo has refused the tokens, they are dropped, and the error asks for another attempt. */
  failed(error: MartinelliError): MartinelliError;
}

/** Keeps the session tokens of a client. */
export interface SessionTokens {
  /** Drops the tokens. Call it when the user changes, if the client cannot tell: that is an HTTP client with cookies. */
  clear(): void;
  /** The client calls it for each attempt of a request. `user` is the principal if the client knows it, and otherwise the bearer token. */
  carry(user: string | undefined): Carried;
}

/** Settings of {@link readYourWrites}. */
export interface ReadYourWritesOptions {
  /** Is called when the client gives up waiting for earlier writes. From then on, it may read values that lack them. */
  onLost?: (() => void) | undefined;
}

/** How long a token is kept, in milliseconds. Expiry unblocks a client whose requests time out before a silo can refuse their tokens. */
const tokenLifetime = 60_000;

/** Bounds the size of the header after many concurrent requests. The tokens that arrived last are kept. */
const maxTokens = 8;

function refusesTokens({ code, field, fate, retry }: MartinelliError): boolean {
  const isSafe = fate === "not-run" || retry === true;
  return isSafe && (code === "Behind" || code === "SessionLost" || field === "Martinelli-Session");
}

/** Returns the option `session` of a client, with which it reads its own writes of global variables in any linked region. */
export function readYourWrites({ onLost }: ReadYourWritesOptions = {}): SessionTokens {
  /** When each token has arrived, oldest first. Each user gets a new map, so a late answer to the previous user has no effect. */
  let held = new Map<string, number>();
  let owner: string | undefined;

  const clear = () => {
    held = new Map();
  };

  function carry(user: string | undefined): Carried {
    if (user !== owner) clear();
    owner = user;
    const mine = held;
    for (const [token, arrived] of mine) {
      if (mine.size > maxTokens || Date.now() - arrived > tokenLifetime) mine.delete(token);
    }
    const sent = [...mine.keys()];
    /** Drops the tokens that were sent, and reports whether any of them was still held. */
    const drop = () => sent.filter((token) => mine.delete(token)).length > 0;
    const reportLoss = () => {
      if (onLost && mine === held) notify(onLost);
    };
    return {
      tokens: sent.join() || "new",
      answered(token) {
        if (token === "lost") reportLoss();
        if (!token || token === "lost" || token === "new") return;
        drop();
        mine.delete(token); // so that it counts as the newest
        mine.set(token, Date.now());
      },
      failed(error) {
        if (sent.length === 0 || !refusesTokens(error)) return error;
        if (drop()) reportLoss();
        // With a status above 500 the client would move to the next address, although this one works.
        return new MartinelliError({ code: error.code, message: error.message, fate: error.fate, status: 410, retry: true });
      },
    };
  }

  return { clear, carry };
}
