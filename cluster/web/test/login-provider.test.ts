// What the page concludes from a provider's metadata and token responses. login/login.test.ts runs whole logins in Chromium.
import assert from "node:assert/strict";
import { test } from "node:test";

import { InMemoryWebStorage } from "oidc-client-ts";

import { type Config, Provider, Refused, type Tokens } from "../src/login-provider.js";

const issuer = "https://login.invalid";
const scope = "openid profile email offline_access";
let respond: () => Response;
Object.assign(globalThis, { fetch: () => Promise.resolve().then(respond), window: { localStorage: new InMemoryWebStorage() } });

function discover(metadata: object, config: Partial<Config> = {}): Promise<Provider> {
  respond = () => Response.json({ authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`, ...metadata });
  return Provider.discover({ issuer, client: "shop", scope, ...config }, new URL("https://shop.invalid/login/"), "https://shop.invalid/");
}

test("the default scope loses offline_access only if the provider's list rules it out", async () => {
  for (const [supported, isDefaultScope, expected] of [
    [["openid", "email", "profile"], true, "openid profile email"],
    [["openid", "email", "profile"], false, scope],
    [["openid", "email", "offline_access"], true, scope],
    [["openid"], true, scope],
    [undefined, true, scope],
  ] as const) {
    const url = await (await discover({ scopes_supported: supported }, { isDefaultScope })).signInUrl("/", false);
    assert.equal(new URL(url).searchParams.get("scope"), expected, String(supported));
  }
});

test("a token is renewed before the silos take it for expired, whatever this machine's clock says", async () => {
  const minute = 60_000;
  const serverTime = Date.UTC(2001, 0);
  for (const [issued, expires, now, expected] of [
    [0, 60, serverTime, 59],
    [-5, 60, serverTime, 59], // Entra
    [-5, 10, serverTime, 9],
    [10, 70, serverTime, 59], // The provider's clock is ahead.
    [-120, -60, serverTime, 14], // The server's clock is far ahead.
    [0, 60, undefined, 59], // The server is of an earlier release.
  ] as const) {
    const [iat = 0, exp = 0] = [issued, expires].map((minutes) => (serverTime + minutes * minute) / 1000);
    const profile = { iss: issuer, aud: "shop", sub: "ada", iat, exp };
    const provider = await discover({}, now ? { now } : {});
    respond = () => Response.json({ id_token: `.${Buffer.from(JSON.stringify(profile)).toString("base64url")}.`, expires_in: 4500 });

    const { renewAt } = await provider.renew({ id: "old", refresh: "refresh", scope, profile, renewAt: 0 });
    assert.equal(Math.round((renewAt - Date.now()) / minute), expected, `from minute ${issued} to ${expires}`);
  }
});

test("max_age does not overflow Keycloak's 32 bits before 2033", async () => {
  const url = new URL(await (await discover({})).signInUrl("/", false));
  const maxAge = Number(url.searchParams.get("max_age"));
  assert(maxAge > 0 && Date.UTC(2033, 0) / 1000 + maxAge < 2 ** 31, String(maxAge));
});

test("a renewal either succeeds, may be repeated, or needs the user", async () => {
  const profile = { iss: issuer, aud: "shop", sub: "zoë?>", iat: 0, exp: 60, auth_time: 5 };
  const tokens: Tokens = { id: "old", refresh: "refresh", scope, profile, renewAt: 0 };
  const signed = (claims: object) => ({ id_token: `.${Buffer.from(JSON.stringify({ ...profile, ...claims })).toString("base64url")}.` });
  const provider = await discover({});
  for (const [status, body, expected] of [
    [200, signed({}), "refresh"],
    [200, { ...signed({ auth_time: undefined }), refresh_token: "rotated" }, "rotated"],
    [200, signed({ auth_time: 6 }), "sign in"],
    [200, signed({ sub: "other" }), "sign in"],
    [200, {}, "sign in"],
    [400, { error: "invalid_grant" }, "sign in"],
    [403, { error: "mfa_required" }, "sign in"],
    [401, "", "sign in"],
    [400, { error: "temporarily_unavailable" }, "repeat"],
    [429, { error: "throttled" }, "repeat"],
    [500, { error: "invalid_grant" }, "repeat"],
    [403, "<p>blocked by a proxy", "repeat"],
    [200, "<p>a captive portal", "repeat"],
  ] as const) {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    respond = () => new Response(text, { status });
    const outcome = await provider.renew(tokens).then(
      ({ refresh }) => refresh,
      (error: unknown) => (error instanceof Refused ? "sign in" : "repeat"),
    );
    assert.equal(outcome, expected, `${status} ${text}`);
  }
});
