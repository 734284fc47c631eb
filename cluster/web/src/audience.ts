import { notify } from "./errors.js";

/** Decides when what a page shows must go, because its user may have changed. Watches and hooks follow it. */
export class Audience {
  /** Grows each time that values must go. */
  turn = 0;
  /** Nothing may show until a silo has taken a login. */
  isHidden = false;
  /** The user of an offline store. It shows without a silo, so only a silo's answer hides it. */
  owner: string | undefined;

  readonly #listeners = new Set<() => void>();
  /** Whom a silo has welcomed last. */
  #principal: string | undefined;
  /** No silo has taken a login since `asked`. */
  #isAsking = false;

  readonly listen = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** Notes that the application has said that the user may have changed. */
  asked(): void {
    this.#isAsking = true;
    if (this.owner === undefined) this.#set(true);
  }

  /** Notes that a silo has refused the login. An offline store outlasts a login that has only expired. */
  refused(): void {
    const isOver = this.owner === undefined ? this.#principal !== undefined : this.#isAsking;
    if (isOver && !this.isHidden) this.#set(true);
  }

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
