// TestARestartBehindCaddyInChromium of package cluster/app starts this, with a server behind the template's Caddyfile.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { after, test } from "node:test";
import { connect } from "node:tls";

import { startBrowser } from "../browser/world.js";

const site = new URL(process.env.SITE ?? "");

/** Returns the hash of Caddy's key. Chromium caches only what comes with a certificate that it accepts. */
async function keyOfCaddy(): Promise<string> {
  const socket = connect({ host: site.hostname, port: Number(site.port), rejectUnauthorized: false });
  await once(socket, "secureConnect");
  const key = socket.getPeerX509Certificate()?.publicKey.export({ type: "spki", format: "der" });
  socket.destroy();
  return createHash("sha256")
    .update(key ?? assert.fail("Caddy has shown no certificate"))
    .digest("base64");
}

const browser = await startBrowser(0, `--ignore-certificate-errors-spki-list=${await keyOfCaddy()}`);
after(() => browser.close());
const tab = await browser.newPage();
await tab.goto(site.href);

async function order(what: string): Promise<void> {
  assert.equal((await fetch(`${process.env.CONTROL ?? ""}/${what}`, { method: "POST" })).status, 200);
}

const upload = (key: string) => tab.evaluate((key) => window.operations.upload(key, 3e6), key);
const download = (key: string) => tab.evaluate((key) => window.operations.download(key, 3e6), key);

test("the browser speaks HTTP/2", async () => {
  assert.equal(
    await tab.evaluate(() => (performance.getEntriesByType("navigation")[0] as PerformanceNavigationTiming).nextHopProtocol),
    "h2",
  );
});

test("a damaged file fails, and the cache keeps nothing of it", async () => {
  assert.equal(await upload("damaged"), "stored");
  await order("damage");
  assert.equal(await download("damaged"), "FileDamaged not-run");
  await order("repair");
  assert.equal(await download("damaged"), "whole");
});

test("a restart during uploads, downloads and calls gives no wrong result", async () => {
  assert.deepEqual([await upload("report"), await upload("unread")], ["stored", "stored"]);
  await order("stall");
  await tab.evaluate(() => {
    const { operations: o } = window;
    o.pending = [o.upload("cut", 3e6), o.upload("cut with progress", 3e6, true), o.download("report", 3e6)];
    for (const by of ["http", "socket"] as const) o.pending.push(o.deposit(by, true), o.deposit(by, false));
  });
  await order("stop"); // It waits until the three transfers are under way, and cuts them off.
  await tab.evaluate(async () => {
    const { operations: o } = window;
    o.pending.push(o.upload("late", 3e6), o.upload("late with progress", 3e6, true), o.download("unread", 3e6), o.depositOnce("late"));
    await new Promise((resolve) => setTimeout(resolve, 1000)); // The outage outlasts several of Caddy's attempts.
  });
  await order("start");
  const results = await tab.evaluate(() => {
    window.operations.isDepositing = false;
    return Promise.all(window.operations.pending);
  });

  for (const [i, key] of ["cut", "cut with progress"].entries()) {
    assert.match(`${results[i]}, ${await download(key)}`, /^(stored, whole|\w+ unknown, NoFile not-run)$/);
  }
  assert.deepEqual(results.slice(2, 7), ["whole", "agrees", "agrees", "agrees", "agrees"]);
  assert.deepEqual(results.slice(7), ["stored", "stored", "whole", "1"], "what begins during the restart waits");
  assert.deepEqual([await download("late"), await download("late with progress")], ["whole", "whole"]);
});
