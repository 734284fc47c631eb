// Keeps one user's data off the screen of the next user. Each Socket has one Audience, and reports to it each call of
// `client.reconnect`, each login that a silo accepts, and each login that a silo refuses. Watches (watches.ts) and the React hooks
// (context.ts) listen: they drop their values while `isHidden`, and load them again afterwards.

import { notify } from "./errors.js";

/** Decides when a page must drop the values that it shows, because its user may have changed. */
export class Audience {
  /** A generation number. It grows each time that the values must be dropped. It has nothing to do with the turn of a grain. */
  turn = 0;
  /** Nothing may show until a silo has accepted a login. With an offline store, that must be the owner's login. */
  isHidden = false;
  /** The user of the offline store, if there is one. That store shows values without a silo, so only a silo's answer hides them. */
  owner: string | undefined;

  readonly #listeners = new Set<() => void>();
  /** The principal of the last login that a silo has accepted. */
  #principal: string | undefined;
  /** `asked` was called, and no silo has accepted a login since. */
  #isAsking = false;

  readonly listen = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** Notes a call of `client.reconnect`, by which the application says that the user may have changed. */
  asked(): void {
    this.#isAsking = true;
    if (this.owner === undefined) this.#set(true);
  }

  /** Notes that a silo has refused the login. An offline store stays visible if the login has only expired, that is, without `asked`. */
  refused(): void {
    const isOver = this.owner === undefined ? this.#principal !== undefined : this.#isAsking;
    if (isOver && !this.isHidden) this.#set(true);
  }

  /**
   * Notes that a silo has accepted a login. For another principal the values are dropped. They show again at once, unless an offline
   * store belongs to somebody else.
   */
  welcomed(principal: string): void {
    const isOther = principal !== (this.owner ?? this.#principal ?? principal);
    this.#principal = principal;
    this.#isAsking = false;
    if (isOther && !this.isHidden) this.#set(true);
    if (this.isHidden && principal === (this.owner ?? principal)) this.#set(false);
  }

  #set(isHidden: boolean): void {
    if (isHidden) this.turn++;
    this.isHidden = isHidden;
    for (const listener of [...this.#listeners]) notify(listener);
  }
}
