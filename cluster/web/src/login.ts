// The entry point `@martinelli/client/login`: signing in with OpenID Connect. Here "provider" is the identity provider.
//
// The server's `login.Login` says which provider to use ("config"), and which principal a token stands for ("user"). The browser is
// redirected to the provider, and comes back with tokens. All tabs share these in one record (shared-record.ts), and renew them under
// one Web Lock. An "erasure" is the deletion of a user's data on the silos, which ends that user's earlier logins.
//
// login-provider.ts makes the requests to the provider. login-record.ts defines the record, and decides whose offline data is erased.
//
// `start` goes through these steps:
//
//  1. If the page's address has the provider's answer, it stores the tokens. They are then "new".
//  2. It asks a silo for the principal. If the record has one already, it waits only for `startTime`, and only a refusal
//     counts as a failure. So the page starts offline too.
//  3. Without tokens, or after a refusal, it sends the browser to the provider. The page then begins again at 1.
//
// Two rules keep users apart. An identity is stored only with tokens of the same person. And each read or update of the
// record passes `#follow`, which hides and reloads a page that shows another principal.
//
// The offline data of an erased principal is erased too. The update that drops the identity lists the principal in `toErase`, where
// it stays until its data is gone. So a reload or a crash in between only postpones that to the next start.

import { withLock } from "./locks.js";
import { type Config, Provider, reach, Refused, requestTime, type Tokens, Unreachable } from "./login-provider.js";
import { afterSignOut, type Identity, mustAskForErasure, type Stored, withIdentity, without } from "./login-record.js";
import { eraseAll } from "./offline/erase.js";
import { SharedRecord } from "./shared-record.js";

/** The signed-in user. The fields keep the values that they had when the page loaded. */
export interface User {
  /** The name by which rules and grains identify the user. Pass it to `offline({ user })`. */
  readonly principal: string;
  readonly name: string;
  /** The e-mail address. It is empty unless the provider has verified it. */
  readonly email: string;
  readonly roles: readonly string[];
  /** Returns a valid token, for the option `token` of a client. It rejects while it cannot renew one, and clients then try again. */
  readonly token: () => Promise<string>;
  /** Signs out in all tabs, and leaves the page. The user's offline data stays, unless you have set `eraseOnSignOut`. */
  readonly signOut: () => Promise<void>;
}

export interface SignInOptions {
  /** Where the server has mounted its `login.Login`. Default "/login/". */
  url?: string;
  /** Where the provider sends the browser back to. That page must call `signIn`. Default: "/" at the page's origin. */
  redirectUri?: string;
  /**
   * Sends the ID token as `id_token_hint` when signing out. That puts a valid token into a URL, and therefore into logs, so set it only
   * if your provider requires it.
   */
  signOutWithToken?: boolean;
  /**
   * Makes `signOut` erase the user's offline data at this origin, including the changes and files that wait. Warn the user first if
   * `client.offline.status` counts any. The data of a deleted account is erased without this option too.
   */
  eraseOnSignOut?: boolean;
}

/** How long the start waits for a request before it goes on as the last user. In milliseconds. */
const startTime = 2_000;
/** The minimum time between two requests for the principal. */
const minCheckInterval = 5_000;
/** How long a page waits for the erasure of offline data, which a frozen tab can hold up. */
const eraseTime = 10_000;

/** The user has been erased since the login. The silos now accept only a login at which the provider has prompted the user. */
class Erased extends Refused {}

/**
 * Returns the user. If there is none, it sends the browser to the provider and never resolves; the page then loads again. Call it once,
 * before the page shows anything. Without a network it returns the last user.
 *
 * If the principal changes, here or in another tab, the page is hidden and loads again.
 */
export function signIn(options: SignInOptions = {}): Promise<User> {
  return new Login(options).start();
}

/** The login of one page. */
class Login {
  readonly #url: URL;
  readonly #redirectUri: string;
  readonly #signOutWithToken: boolean;
  readonly #eraseOnSignOut: boolean;
  /** It names the record, and the lock under which a tab renews the tokens. */
  readonly #key: string;
  readonly #stored: SharedRecord<Stored>;
  /** The principal whose data the page shows. */
  #shown: string | undefined;
  #isLeaving = false;
  #checked = 0;
  #willCheck = false;

  constructor({ url = "/login/", redirectUri = "/", signOutWithToken = false, eraseOnSignOut = false }: SignInOptions) {
    this.#url = new URL(url.replace(/\/?$/, "/"), location.href);
    this.#redirectUri = new URL(redirectUri, location.href).href;
    this.#signOutWithToken = signOutWithToken;
    this.#eraseOnSignOut = eraseOnSignOut;
    this.#key = `martinelli-login ${this.#url.href}`;
    this.#stored = new SharedRecord(this.#key, () => void this.#read());
  }

  async start(): Promise<User> {
    if (!isSecureContext) throw new Error("Signing in requires HTTPS. Open the page by https, or at localhost");
    const wasAsked = (await this.#read()).signedOut; // If so, `#redirect` has made the provider prompt the user.
    const isNew = await this.#finishRedirect();
    const last = (await this.#read()).identity;
    try {
      await (last ? Promise.race([this.#check().catch(throwIfRefused), sleep(startTime)]) : this.#check());
    } catch (error) {
      // If the silos refuse a new token, another redirect would only bring the same refusal. The exception is an erased user whom
      // the provider has not prompted.
      if (error instanceof Refused && (!isNew || (error instanceof Erased && !wasAsked))) return this.#redirect();
      throw error;
    }
    await this.#eraseOfflineData();
    const { identity } = await this.#read();
    if (!identity) return this.start(); // Another tab has signed in or out meanwhile.
    this.#shown = identity.principal;
    addEventListener("pageshow", () => void this.#read()); // The back button may bring the page from the browser's cache.
    return { ...identity, token: () => this.#token(), signOut: () => this.#signOut() };
  }

  async #token(): Promise<string> {
    try {
      const { id } = await this.#validTokens();
      this.#checkSoon();
      return id;
    } catch (error) {
      if (error instanceof Refused && !this.#isLeaving) return this.#redirect();
      throw error;
    }
  }

  /** A client asks for a token when it connects again, as it does after an erasure. So that is the time to ask for the principal. */
  #checkSoon(): void {
    if (this.#willCheck) return;
    this.#willCheck = true;
    const check = () => {
      this.#willCheck = false;
      this.#check().catch(() => undefined); // Clients show what is wrong, and ask for a token again.
    };
    setTimeout(check, this.#checked + minCheckInterval - Date.now());
  }

  /**
   * Asks a silo for the principal of the token, and stores it. A refusal may be due to a signing key that was withdrawn, so the tokens
   * are then renewed once.
   */
  async #check(): Promise<void> {
    this.#checked = Date.now();
    let tokens = await this.#validTokens();
    let response = await this.#user(tokens);
    if (response.status === 401) {
      const refusal = new Refused(`The silos refuse the login: ${await response.text()}`);
      tokens = await this.#validTokens(tokens.id).catch((error: unknown) => {
        throw error instanceof Refused ? refusal : error;
      });
      response = await this.#user(tokens);
      if (response.status === 401) throw refusal;
    }
    const identity = await jsonOf<Identity>(response);
    const erasure = mustAskForErasure(await this.#read(), identity) ? await this.#lastErasure(tokens) : undefined;
    await this.#update((stored) => (isSamePerson(stored.tokens, tokens) ? withIdentity(stored, identity, erasure) : stored));
  }

  /** Returns when the person was last erased, or 0 if never. It is undefined if the silo cannot tell, as one of an earlier release. */
  async #lastErasure({ id }: Tokens): Promise<number | undefined> {
    try {
      return (await jsonOf<{ at: number }>(await this.#get("erasure", id))).at;
    } catch {
      return undefined;
    }
  }

  /**
   * Reports whether the erasure for which the silos refuse a login is that of the stored principal. A login from before an erasure gets
   * the principal with which the person has signed up again. A restored cluster or another region lacks that one, and refuses the login.
   */
  async #isNewErasure(tokens: Tokens): Promise<boolean> {
    const { knownErasure = 0 } = await this.#read();
    if (knownErasure === 0) return true;

    const erasure = (await this.#lastErasure(tokens)) ?? 0;
    return erasure > knownErasure;
  }

  /**
   * Erases the offline data of the principals in `toErase`. If that fails or takes too long, the page continues, and the next start tries
   * again.
   */
  async #eraseOfflineData(): Promise<void> {
    const { toErase = [] } = await this.#read();
    if (toErase.length === 0) return;

    const erasures = toErase.map(async (principal) => {
      await eraseAll(principal);
      await this.#update((stored) => ({ ...stored, toErase: without(stored.toErase ?? [], principal) }));
    });
    const finished = Promise.all(erasures).catch((error: unknown) =>
      console.error("A former user's offline data is not erased yet:", error),
    );
    await Promise.race([finished, sleep(eraseTime)]);
  }

  /** Requests the user of a token. If that user was erased, it signs out in all tabs, so that no tab renews the tokens. */
  async #user(tokens: Tokens): Promise<Response> {
    const response = await this.#get("user", tokens.id);
    if (!reportsErasure(response)) return response;

    const refusal = new Erased(`The silos refuse the login: ${await response.text()}`);
    const mustErase = await this.#isNewErasure(tokens);
    // The page reloads only when the lock is free, and thus after the revocation.
    await withLock(this.#key, async () => {
      await this.#update((stored) => (stored.tokens?.id === tokens.id ? afterSignOut(stored, mustErase) : stored));
      const provider = await this.#provider().catch(() => undefined);
      await provider?.revoke(tokens);
    });
    throw refusal;
  }

  /** Renews the tokens if they are about to expire, or if the silos have refused them. One tab at a time does that. */
  async #validTokens(refused?: string): Promise<Tokens> {
    return withLock(this.#key, async () => {
      const { tokens } = await this.#read();
      if (!tokens || this.#isLeaving) throw new Refused("The user has signed out");
      if (Date.now() < tokens.renewAt && tokens.id !== refused) return tokens;
      const renewed = await (await this.#provider()).renew(tokens);
      const now = await this.#update((stored) => (stored.tokens?.id === tokens.id ? { ...stored, tokens: renewed } : stored));
      if (now.tokens !== renewed) throw new Error("Another tab has signed in or out. Try again");
      return renewed;
    });
  }

  async #provider(): Promise<Provider> {
    return Provider.discover(await jsonOf<Config>(await this.#get("config")), this.#url, this.#redirectUri);
  }

  async #redirect(): Promise<never> {
    await this.#eraseOfflineData();

    const { signedOut = false } = await this.#read();
    const provider = await this.#provider().catch((cause: unknown) => {
      throw signedOut && cause instanceof Unreachable ? new Unreachable(`You are signed out. ${cause.message}`, { cause }) : cause;
    });
    // After a sign-out, the provider may still have the last user's session, and would not prompt for a login.
    const url = await provider.signInUrl(location.href, signedOut);
    reloadOnReturn();
    location.assign(url);
    return new Promise(() => undefined);
  }

  /** Takes the provider's answer from the page's address, and reports whether there was one. */
  async #finishRedirect(): Promise<boolean> {
    const answer = new URL(location.href);
    const has = (name: string) => answer.searchParams.has(name);
    if (!has("state") || !(has("code") || has("error"))) return false;
    const provider = await this.#provider();
    const page = await provider.pageOf(answer);
    if (page === undefined) return false; // This browser has not requested this answer, or has used it already.
    history.replaceState(null, "", page);
    const tokens = await provider.redeem(answer);
    await this.#update((last) => (isSamePerson(last.tokens, tokens) ? { ...last, tokens } : { tokens, toErase: last.toErase ?? [] }));
    return true;
  }

  async #signOut(): Promise<void> {
    this.#leave();
    const tokens = await withLock(this.#key, async () => {
      const last = await this.#read();
      await this.#update((stored) => afterSignOut(stored, this.#eraseOnSignOut));
      return last.tokens;
    });
    await this.#eraseOfflineData();

    try {
      const provider = await this.#provider();
      // If a revocation ends the logins of all devices, only the deletion of the account calls for it.
      if (tokens && (!provider.revokesAll || reportsErasure(await this.#get("user", tokens.id)))) await provider.revoke(tokens);
      location.assign(await provider.signOutUrl(this.#signOutWithToken ? tokens : undefined));
    } catch {
      location.reload(); // The provider is down, or has no page for signing out.
    }
  }

  /** Hides the page, which would stay visible until the next has loaded. It gets no more tokens. */
  #leave(): void {
    this.#isLeaving = true;
    document.documentElement.style.display = "none";
    reloadOnReturn();
  }

  /** Reloads the page if it shows a different principal than the record has. */
  #follow(stored: Partial<Stored>): Partial<Stored> {
    if (this.#shown !== undefined && this.#shown !== stored.identity?.principal && !this.#isLeaving) {
      this.#leave();
      void withLock(this.#key, () => location.reload()); // A renewal under way would lose its refresh token.
    }
    return stored;
  }

  async #read(): Promise<Partial<Stored>> {
    return this.#follow(await this.#stored.read());
  }

  async #update(change: (stored: Partial<Stored>) => Partial<Stored>): Promise<Partial<Stored>> {
    return this.#follow(await this.#stored.update(change));
  }

  #get(path: string, token?: string): Promise<Response> {
    const headers = token ? { Authorization: `Bearer ${token}` } : {};
    return reach("The server", fetch(new URL(path, this.#url), { headers, signal: AbortSignal.timeout(requestTime) }));
  }
}

function reportsErasure(response: Response): boolean {
  return response.headers.get("WWW-Authenticate")?.includes("insufficient_user_authentication") ?? false;
}

function isSamePerson(a: Tokens | undefined, b: Tokens): boolean {
  return a?.profile.sub === b.profile.sub && a.profile.iss === b.profile.iss;
}

async function jsonOf<T>(response: Response): Promise<T> {
  if (response.ok && response.headers.get("Content-Type") === "application/json") return (await response.json()) as T;
  const next = response.status >= 500 ? "Try again" : "Mount the server's login.Login there";
  throw new Error(`${response.url} has answered with status ${response.status}, and no login. ${next}`);
}

function throwIfRefused(error: unknown): void {
  if (error instanceof Refused) throw error;
}

/** The back button may bring a page from the browser's cache as it was left. */
function reloadOnReturn(): void {
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
}

function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
