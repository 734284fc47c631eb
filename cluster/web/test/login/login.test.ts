// TestSignInWithChromium of package cluster/login starts this, and serves the site.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import type { Page } from "puppeteer-core";

import { becomes, startBrowser } from "../browser/world.js";
import { eventually } from "../cluster.js";
import { secret, startProvider } from "./provider.js";

const site = process.env.SITE ?? "";
const provider = await startProvider(site);
const browser = await startBrowser(0);
after(async () => {
  await browser.close();
  provider.stop();
});

async function order(what: string, query: Record<string, string> = {}): Promise<void> {
  assert.equal((await fetch(`${site}/test/${what}?${new URLSearchParams(query).toString()}`, { method: "POST" })).status, 200);
}

async function submit(tab: Page, fields: Record<string, string> = {}): Promise<void> {
  await tab.bringToFront();
  for (const [name, text] of Object.entries(fields)) await tab.locator(`input[name=${name}]`).fill(text);
  await Promise.all([tab.waitForNavigation(), tab.locator("button[type=submit]").click()]);
}

async function signInAs(tab: Page, login: string): Promise<void> {
  await submit(tab, { login, password: "any" });
  await submit(tab); // the consent
  await shows(tab, login);
}

function shows(tab: Page, text: string): Promise<void> {
  return becomes(tab, () => document.body.textContent, text);
}

async function principalOf(tab: Page): Promise<string> {
  const principal = await tab.evaluate(() => window.signedIn?.principal);
  assert(principal);
  return principal;
}

const tokenOf = (tab: Page) => tab.evaluate(() => window.signedIn?.token());
const callerOf = (tab: Page) => tab.evaluate(() => window.askGrain());

/** Creates databases with the names of a user's offline store and files, for two applications. */
async function storeFor(tab: Page, principal: string): Promise<void> {
  const user = encodeURIComponent(principal);
  for (const name of [`martinelli//${user}`, `martinelli/a%2Fb/${user} files`]) {
    await tab.evaluate(async (name) => {
      const opening = indexedDB.open(name);
      await new Promise((resolve) => (opening.onsuccess = resolve));
      opening.result.close();
    }, name);
  }
}

async function storesOf(tab: Page, principal: string): Promise<number> {
  const databases = await tab.evaluate(() => indexedDB.databases());
  return databases.filter(({ name }) => name?.includes(encodeURIComponent(principal))).length;
}

test("with oidc-provider", async (t) => {
  await order("login", { issuer: provider.issuer, audience: "shop", authParams: "prompt=consent" });
  const context = await browser.createBrowserContext();
  const [tab, other] = [await context.newPage(), await context.newPage()];
  let ada = "";

  await t.test("a user signs in, and is back at the same address", async () => {
    await tab.goto(`${site}/lists?open=1#top`);
    await signInAs(tab, "ada");
    assert.equal(tab.url(), `${site}/lists?open=1#top`);
    ada = await principalOf(tab);
    assert.equal(await callerOf(tab), `${ada} ada ada@example.org [admin]`);
    await other.goto(`${site}/?state=unasked&code=forged`);
    await shows(other, "ada");
  });

  await t.test("tokens are renewed", async () => {
    // The provider ends the login if two tabs use one refresh token.
    const seen = new Set();
    await eventually(async () => {
      for (const token of await Promise.all([tab, other].map(tokenOf))) seen.add(token);
      assert(seen.size > 2);
    });
    assert.equal(await callerOf(other), `${ada} ada ada@example.org [admin]`);
  });

  await t.test("while the provider is down, the page starts as the last user and stays", async () => {
    provider.isDown = true;
    await eventually(() => assert.rejects(tokenOf(tab), /The sign-in service cannot be reached/));
    await tab.reload();
    await shows(tab, "ada");
    provider.isDown = false;
    assert.equal(await callerOf(tab), `${ada} ada ada@example.org [admin]`);
  });

  await t.test("so it does while the silos hang", async () => {
    await tab.setRequestInterception(true);
    tab.on("request", (request) => void (request.url().includes("/login/") || request.continue()));
    await tab.reload();
    await shows(tab, "ada");
    tab.removeAllListeners("request");
    await tab.setRequestInterception(false);
  });

  await t.test("only a final error of the provider ends the login", async () => {
    for (const [error, status] of Object.entries({ unknown_error: 400, too_many_requests: 400, overloaded: 503, throttled: 429 })) {
      Object.assign(provider, { renewalError: error, renewalStatus: status });
      await eventually(() => assert.rejects(tokenOf(tab), new RegExp(error)));
    }
    Object.assign(provider, { renewalError: "a_code_of_its_own", renewalStatus: 403 });
    await Promise.all([tab.waitForNavigation(), tab.evaluate(() => void window.signedIn?.token())]);
    await submit(tab); // the consent
    await shows(tab, "ada");
    assert.equal(provider.renewalError, "");
  });

  await t.test("after an erasure, no tab returns until the user has signed in again", async () => {
    const away = await (await browser.createBrowserContext()).newPage(); // It keeps only its session at the provider.
    await away.goto(site);
    await signInAs(away, "ada");
    await (await away.createCDPSession()).send("Storage.clearDataForOrigin", { origin: site, storageTypes: "indexeddb" });

    await storeFor(tab, ada);
    await storeFor(tab, "user:other");
    await order("erase", { principal: ada });
    const erased = Date.now();
    await eventually(() => assert(Date.now() > erased + 2000)); // A token is due for renewal, and times are whole seconds.
    await tokenOf(tab); // as a client does whose session has ended
    await away.reload();
    await away.waitForSelector("input[value=consent]");
    await submit(away);
    for (const each of [tab, other, away]) await each.waitForSelector("input[name=login]");
    await signInAs(tab, "ada");
    assert.notEqual(await principalOf(tab), ada);
    assert.deepEqual([await storesOf(tab, ada), await storesOf(tab, "user:other")], [0, 2]);
    await other.goto(site);
    await shows(other, "ada");
    assert.equal(await principalOf(tab), await principalOf(other));
  });

  await t.test("after a sign-out, no tab shows the last user", async () => {
    await tab.bringToFront();
    await Promise.all([tab.waitForNavigation(), tab.evaluate(() => void window.signedIn?.signOut())]);
    assert.deepEqual([...new URL(tab.url()).searchParams.keys()], ["client_id", "post_logout_redirect_uri", "logout_uri"]);
    await other.waitForSelector("input[name=login]");
    await submit(tab); // the provider asks whether to sign out
    await signInAs(tab, "bob");
    assert.equal(await callerOf(tab), `${await principalOf(tab)} bob  []`);
  });

  await t.test("a sign-out has the token if the page asks for that", async () => {
    await tab.goto(`${site}/other#hint`);
    await shows(tab, "bob");
    await Promise.all([tab.waitForNavigation(), tab.evaluate(() => void window.signedIn?.signOut())]);
    assert(new URL(tab.url()).searchParams.has("id_token_hint"));
  });
});

/** Advances the page's clock past the expiry of its token, and returns the token that it gets then. */
async function renew(tab: Page): Promise<string | undefined> {
  await expire(tab);
  return tokenOf(tab);
}

function expire(tab: Page): Promise<void> {
  return tab.evaluate(() => {
    const now = Date.now.bind(Date);
    Date.now = () => now() + 3_600_000;
  });
}

test("with oidc-provider and a client secret", async () => {
  await order("login", { issuer: provider.issuer, audience: "confidential,shop", secret, authParams: "prompt=consent" });
  const tab = await (await browser.createBrowserContext()).newPage();
  await tab.goto(site);
  await signInAs(tab, "eve");
  const first = await tokenOf(tab);
  await eventually(async () => assert.notEqual(await tokenOf(tab), first));
  assert.equal(await callerOf(tab), `${await principalOf(tab)} eve  []`);
  await tab.close();
});

// The settings are those of docs/security.md.
for (const [vendor, roles, settings] of [
  ["Google", "", { secret }],
  ["Cognito", "", {}],
  ["Auth0", "editor", { rolesClaim: "https://app.example/roles" }],
  ["Keycloak", "editor", { rolesClaim: "resource_access.shop.example.roles" }],
  ["Entra", "editor", {}],
  ["Zitadel", "editor", { rolesClaim: "urn:zitadel:iam:org:project:roles" }],
] as const) {
  test(`with an imitation of ${vendor}, a user signs in, stays, is asked again and signs out`, async () => {
    await order("provider", { vendor, ...settings });
    await order("login", { vendor, issuer: `${site}/dev`, audience: "shop.example,phone", ...settings });
    const tab = await (await browser.createBrowserContext()).newPage();
    const name = `Zoë of ${vendor}`;
    const signIn = async () => {
      await submit(tab, { name, email: "zoe@example.org", roles: "editor" });
      await shows(tab, name);
    };
    await tab.goto(site);
    await signIn();
    assert.equal(await callerOf(tab), `${await principalOf(tab)} ${name} zoe@example.org [${roles}]`);
    assert.equal(new Set([await tokenOf(tab), await renew(tab), await renew(tab)]).size, 3);
    await sleep(1000); // The next token is newer by its iat too.
    await renew(tab);
    assert.equal(await callerOf(tab), `${await principalOf(tab)} ${name} zoe@example.org [${roles}]`);

    await order("require-sign-in");
    await expire(tab);
    await tab.evaluate(() => void window.signedIn?.token());
    await signIn();

    await tab.evaluate(() => void window.signedIn?.signOut());
    await tab.waitForSelector("input[name=name]");
    assert.equal(new URL(tab.url()).searchParams.get("prompt"), vendor === "Google" ? "consent select_account" : "login");
    await tab.close();
  });
}

/** Signs in at logintest, in a browser of its own. */
async function deviceOf(name: string, address = site): Promise<Page> {
  const tab = await (await browser.createBrowserContext()).newPage();
  await tab.goto(address);
  await submit(tab, { name });
  await shows(tab, name);
  return tab;
}

async function signOut(tab: Page): Promise<void> {
  await tab.evaluate(() => void window.signedIn?.signOut());
  await tab.waitForSelector("input[name=name]");
}

test("with several devices at an imitation of Google", async (t) => {
  await order("provider", { vendor: "Google", secret });
  await order("login", { vendor: "Google", issuer: `${site}/dev`, audience: "shop", secret });
  const [laptop, phone] = [await deviceOf("Gus"), await deviceOf("Gus")];

  await t.test("a sign-out leaves the other devices signed in", async () => {
    await signOut(laptop);
    assert.notEqual(await tokenOf(phone), await renew(phone));
  });

  await t.test("a device that was closed erases the old data, although the user has signed up again", async () => {
    const erased = await principalOf(phone);
    await storeFor(phone, erased);
    await phone.goto(`${site}/login/config`); // The page is closed meanwhile.
    await order("erase", { principal: erased });
    await sleep(1000); // Times are whole seconds.
    await submit(laptop, { name: "Gus" });
    await shows(laptop, "Gus");

    await phone.goto(site);
    await eventually(async () => assert.equal(await principalOf(phone), await principalOf(laptop)));
    assert.equal(await storesOf(phone, erased), 0);
  });

  await t.test("a refusal for that erasure, as after a restore, spares the data of the new principal", async () => {
    const tablet = await deviceOf("Gus");
    const principal = await principalOf(tablet);
    await storeFor(tablet, principal);
    const refusal = { status: 401, headers: { "WWW-Authenticate": 'Bearer error="insufficient_user_authentication"' } };
    await tablet.setRequestInterception(true);
    tablet.on("request", (request) => {
      const isAnswered = ["/login/user", "/login/revoke"].some((path) => request.url().endsWith(path));
      void (isAnswered ? request.respond(refusal) : request.continue());
    });

    await tablet.goto(site);
    await tablet.waitForSelector("input[name=name]");
    assert.equal(await storesOf(tablet, principal), 2);
    await tablet.close();
  });

  await t.test("a sign-out after a deletion ends the other logins, whose renewal would create the user again", async () => {
    await phone.goto(`${site}/login/config`);
    await order("erase", { principal: await principalOf(laptop) });
    await signOut(laptop);

    await phone.evaluateOnNewDocument(() => {
      const now = Date.now.bind(Date);
      Date.now = () => now() + 10 * 3_600_000;
    });
    await phone.goto(site);
    await phone.waitForSelector("input[name=name]");
  });
  await Promise.all([laptop.close(), phone.close()]);
});

test("a sign-out erases offline data only on request, and works without a network", async () => {
  await order("provider");
  await order("login", { issuer: `${site}/dev`, audience: "shop" });
  const tab = await deviceOf("Ida");
  const ida = await principalOf(tab);
  await storeFor(tab, ida);
  await signOut(tab);
  await submit(tab, { name: "Ida" });
  await shows(tab, "Ida");
  assert.equal(await storesOf(tab, ida), 2);

  await tab.goto(`${site}/other#erase`);
  await shows(tab, "Ida");
  await tab.setRequestInterception(true);
  tab.on("request", (request) => void (request.url().includes("/login/") ? request.abort() : request.continue()));
  await tab.evaluate(() => void window.signedIn?.signOut());
  await shows(tab, "TypeError: You are signed out. The server cannot be reached. Check your connection, and try again");
  assert.equal(await storesOf(tab, ida), 0);
  await tab.close();
});

test("with logintest", async (t) => {
  await order("provider");
  await order("login", { issuer: `${site}/dev`, audience: "shop" });
  const tab = await (await browser.createBrowserContext()).newPage();

  await t.test("any name signs in, and another after a sign-out", async () => {
    await tab.goto(site);
    await submit(tab, { name: "<b>Ada", roles: "sales, admin" });
    await shows(tab, "<b>Ada");
    assert.equal(await callerOf(tab), `${await principalOf(tab)} <b>Ada  [admin sales]`);
    await tab.evaluate(() => void window.signedIn?.signOut());
    await submit(tab, { name: "Bob" });
    await shows(tab, "Bob");
  });

  await t.test("a token of a withdrawn key is renewed", async () => {
    const first = await tokenOf(tab);
    await order("rotate");
    await order("login", { issuer: `${site}/dev`, audience: "shop" }); // It has no keys yet.
    await tab.reload();
    await shows(tab, "Bob");
    await eventually(async () => assert.notEqual(await tokenOf(tab), first));
  });

  await t.test("silos that refuse a new token cause an error, and no endless redirects", async () => {
    await order("refuse");
    await tab.reload();
    await submit(tab, { name: "Bob" });
    await shows(tab, "Error: The silos refuse the login: not you\n");
  });
});
