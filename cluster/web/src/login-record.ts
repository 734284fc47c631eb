// The record that login.ts shares between tabs, and the decision which principals' offline data is erased.
//
// A person gets a new principal after an erasure, but also after a restore, or in another region. Only an erasure may cost the old
// principal's data, which can include unsent work. So the record notes the time of the person's last erasure together with the identity,
// and only a later erasure counts. Both times come from the silos. In case of doubt the data stays.

import type { Tokens } from "./login-provider.js";

/** What a silo says about a token. `User` describes the fields. */
export interface Identity {
  readonly principal: string;
  readonly name: string;
  readonly email: string;
  readonly roles: readonly string[];
}

/** What all tabs share. It is one record, so that no tab gets the tokens of one user with the name of another. */
export interface Stored {
  tokens: Tokens;
  /** It is missing until a silo has answered for the tokens. */
  identity: Identity;
  /** When the person was last erased before getting that identity, in seconds since 1970, or 0. It is missing until a silo has said. */
  knownErasure: number;
  /** The person's former principals, until a silo has said whether an erasure has replaced them. */
  replaced: string[];
  signedOut: boolean;
  /** The principals whose offline data has yet to be erased. */
  toErase: string[];
}

/** Reports whether `withIdentity` needs the time of the last erasure. */
export function mustAskForErasure({ identity, knownErasure, replaced = [] }: Partial<Stored>, { principal }: Identity): boolean {
  return identity?.principal !== principal || knownErasure === undefined || replaced.length > 0;
}

/** Returns the record with the identity that a silo has named. `erasure` is the time of the person's last erasure, if the silo has said. */
export function withIdentity(stored: Partial<Stored>, identity: Identity, erasure: number | undefined): Partial<Stored> {
  const replaced = without(principalsOf(stored), identity.principal);
  const toErase = without(stored.toErase ?? [], identity.principal);
  if (erasure === undefined) return { ...stored, identity, replaced, toErase };

  const known = stored.knownErasure ?? 0;
  const erased = erasure > known ? replaced : [];
  return { ...stored, identity, knownErasure: Math.max(known, erasure), replaced: [], toErase: [...toErase, ...erased] };
}

/** Returns the record without its user. */
export function afterSignOut(stored: Partial<Stored>, mustErase: boolean): Partial<Stored> {
  const erased = mustErase ? principalsOf(stored) : [];
  return { signedOut: true, toErase: [...(stored.toErase ?? []), ...erased] };
}

function principalsOf({ identity, replaced = [] }: Partial<Stored>): string[] {
  return identity ? [...replaced, identity.principal] : replaced;
}

export function without(principals: string[], principal: string): string[] {
  return principals.filter((other) => other !== principal);
}
