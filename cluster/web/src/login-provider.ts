// The requests that login.ts makes to the identity provider, and the ways in which providers differ.

import { type IdTokenClaims, OidcClient, type OidcMetadata } from "oidc-client-ts";

/** The server's answer to "config". A server of an earlier release omits the optional fields. */
export interface Config {
  issuer: string;
  client: string;
  scope: string;
  isDefaultScope?: boolean;
  /** A query string for the authorization request. */
  authParams?: string;
  /** Token requests must go through the server, which adds the client secret. */
  hasSecret?: boolean;
  /** The revocation of one refresh token ends the user's logins on all devices. */
  revokesAll?: boolean;
  /** The server's time, in milliseconds since 1970. */
  now?: number;
}

export interface Tokens {
  id: string;
  refresh: string | undefined;
  scope: string;
  profile: IdTokenClaims;
  /** When to renew, by this machine's clock, which may be wrong. */
  renewAt: number;
}

interface TokenResponse {
  id_token?: string | undefined;
  refresh_token?: string | undefined;
  scope?: string | undefined;
  error?: string | null;
  error_description?: string | null;
}

/** The provider or the silos want the user to sign in again. */
export class Refused extends Error {}

/** A request has got no answer. It is a TypeError, like the errors of `fetch`. */
export class Unreachable extends TypeError {}

/** Waits for a request. It replaces the browser's "Failed to fetch" by a sentence that a page can show. */
export async function reach<T>(whom: string, request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (cause) {
    const isTimeout = cause instanceof Error && ["TimeoutError", "ErrorTimeout"].includes(cause.name);
    if (!isTimeout && !(cause instanceof TypeError)) throw cause;
    throw new Unreachable(`${whom} cannot be reached. Check your connection, and try again`, { cause });
  }
}

const providerName = "The sign-in service";

/** How long a request may take, in milliseconds. */
export const requestTime = 8_000;
/**
 * The `max_age` of a login, in seconds. It makes the provider send `auth_time`, by which silos recognize a login from before an
 * erasure. Keycloak before 26.8 adds it to the time of the login in 32 bits, and prompts at each visit once that sum overflows.
 */
const longestLogin = 5 * 365 * 24 * 3600;

/** The error codes after which a renewal may succeed later. Any other ends the login, because providers add codes of their own. */
const temporaryErrors = ["server_error", "temporarily_unavailable", "slow_down", "too_many_requests", "unknown_error"];

/** An identity provider whose metadata has been fetched. */
export class Provider {
  readonly #client: OidcClient;
  readonly #metadata: Partial<OidcMetadata>;
  readonly #authParams: URLSearchParams;
  /** How many milliseconds the server's clock is ahead of this machine's, if the server has said. */
  readonly #clockOffset: number | undefined;
  readonly revokesAll: boolean;

  private constructor(client: OidcClient, metadata: Partial<OidcMetadata>, config: Config, clockOffset: number | undefined) {
    this.#client = client;
    this.#metadata = metadata;
    this.#authParams = new URLSearchParams(config.authParams);
    this.#clockOffset = clockOffset;
    this.revokesAll = config.revokesAll ?? false;
  }

  /** Fails if the provider is down, so the browser is not sent to a page that would not load. `server` is the address of the Login. */
  static async discover(config: Config, server: URL, redirectUri: string): Promise<Provider> {
    const clockOffset = config.now === undefined ? undefined : config.now - Date.now();
    const settings = {
      authority: config.issuer,
      client_id: config.client,
      redirect_uri: redirectUri,
      post_logout_redirect_uri: redirectUri,
      max_age: longestLogin,
      filterProtocolClaims: false,
      requestTimeoutInSeconds: requestTime / 1000,
    };
    const metadata = await reach(providerName, new OidcClient(settings).metadataService.getMetadata());
    if (config.hasSecret) {
      metadata.token_endpoint = new URL("token", server).href;
      if (metadata.revocation_endpoint) metadata.revocation_endpoint = new URL("revoke", server).href;
    }
    // Google and Cognito refuse offline_access. A list that lacks even "email" is incomplete, and proves nothing.
    const supported = metadata.scopes_supported ?? [];
    const omitsOffline = config.isDefaultScope && supported.includes("email") && !supported.includes("offline_access");
    const scope = omitsOffline ? config.scope.replace(" offline_access", "") : config.scope;
    return new Provider(new OidcClient({ ...settings, metadata, scope }), metadata, config, clockOffset);
  }

  /** Returns the address at which the user signs in, and from which the browser returns to `page`. */
  async signInUrl(page: string, mustAsk: boolean): Promise<string> {
    const url = new URL((await this.#client.createSigninRequest({ state: page, nonce: crypto.randomUUID() })).url);
    for (const [name, value] of this.#authParams) url.searchParams.set(name, value);
    const prompts = this.#authParams.get("prompt")?.split(" ") ?? [];
    // Google supports neither a logout nor prompt=login. Its account chooser takes their place.
    const hasOnlyChooser = prompts.includes("select_account") && !this.#metadata.end_session_endpoint;
    if (mustAsk && !hasOnlyChooser) url.searchParams.set("prompt", [...new Set(["login", ...prompts])].join(" "));
    return url.href;
  }

  /** Returns the page that has requested an answer, unless this browser has not requested it or has already used it. */
  async pageOf(answer: URL): Promise<string | undefined> {
    const asked = await this.#client.readSigninResponseState(answer.href).catch(() => undefined);
    return asked && String(asked.state.data);
  }

  /** Exchanges the code in the provider's answer for tokens. */
  async redeem(answer: URL): Promise<Tokens> {
    return tokensOf(await reach(providerName, this.#client.processSigninResponse(answer.href)), this.#clockOffset);
  }

  /**
   * Throws `Refused` if only a new login helps. It does not use the library, whose errors lack the HTTP status and do not tell a
   * bad token from a bad connection.
   */
  async renew({ id, refresh, scope, profile }: Tokens): Promise<Tokens> {
    if (!refresh) throw new Refused("The token has expired");
    const request = fetch(await this.#client.metadataService.getTokenEndpoint(false), {
      method: "POST",
      headers: { Accept: "application/json" },
      body: new URLSearchParams({ grant_type: "refresh_token", refresh_token: refresh, client_id: this.#client.settings.client_id, scope }),
      signal: AbortSignal.timeout(requestTime),
    });
    const result = await resultOf(await reach(providerName, request));
    if (!result.id_token || result.id_token === id) throw new Refused("The provider renews no ID tokens");
    const renewed = tokensOf({ scope, ...result, refresh_token: result.refresh_token ?? refresh }, this.#clockOffset);
    // A later auth_time would pass for a new login, and undo an erasure. See OpenID Connect Core 1.0, section 12.2.
    const { sub, auth_time } = renewed.profile;
    if (sub !== profile.sub || (auth_time && auth_time !== profile.auth_time)) {
      throw new Refused("The renewed token belongs to another login");
    }
    return renewed;
  }

  /** Revokes the refresh token, if the provider can. */
  async revoke({ refresh }: Tokens): Promise<void> {
    if (refresh) await this.#client.revokeToken(refresh, "refresh_token").catch(() => undefined);
  }

  /** Returns the address at which the user signs out. It fails if the provider has none. */
  async signOutUrl(hint: Tokens | undefined): Promise<string> {
    const { client_id, redirect_uri } = this.#client.settings;
    const extraQueryParams = { logout_uri: redirect_uri }; // Cognito's name for post_logout_redirect_uri
    return (await this.#client.createSignoutRequest({ client_id, extraQueryParams, ...(hint && { id_token_hint: hint.id }) })).url;
  }
}

/** Returns the body of a successful renewal. A response that may come from a proxy, or from an overloaded provider, is not a refusal. */
async function resultOf(response: Response): Promise<TokenResponse> {
  const { ok, status } = response;
  const result = (await response.json().catch(() => null)) as TokenResponse | null;
  if (ok && result && !result.error) return result;
  const reason = [`status ${status}`, result?.error, result?.error_description].filter(Boolean).join(", ");
  const isOverloaded = status >= 500 || status === 408 || status === 429;
  const isFinal = result?.error ? !temporaryErrors.includes(result.error) : status === 400 || status === 401;
  if (isFinal && !isOverloaded) throw new Refused(`The provider has ended the login: ${reason}`);
  throw new Error(`The provider has not renewed the token: ${reason}. Try again`);
}

function tokensOf({ id_token: id, refresh_token: refresh, scope = "openid" }: TokenResponse, clockOffset: number | undefined): Tokens {
  if (!id) throw new Error('The provider has sent no ID token. Put "openid" into the Scope of login.Config');
  const payload = atob((id.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/"));
  const profile = JSON.parse(new TextDecoder().decode(Uint8Array.from(payload, (byte) => byte.charCodeAt(0)))) as IdTokenClaims;
  const life = lifeOf(profile, clockOffset);
  return { id, refresh, scope, profile, renewAt: Date.now() + life - Math.min(life / 2, 60_000) };
}

/**
 * Returns for how many milliseconds the silos accept a new token. It uses their clock, because Entra sets `iat` five minutes into
 * the past, and `expires_in` describes the access token. The lower bound keeps a server with a wrong clock from causing a renewal per call.
 */
function lifeOf({ iat, exp }: IdTokenClaims, clockOffset: number | undefined): number {
  const stated = 1000 * (exp - iat);
  if (clockOffset === undefined) return stated;

  const remaining = 1000 * exp - (Date.now() + clockOffset);
  return Math.min(stated, Math.max(remaining, stated / 4));
}
