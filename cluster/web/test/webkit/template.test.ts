// A user of the application that `martinelli new` makes. TestInWebKit of integration/release/firsthour builds and serves it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { test, type TestContext } from "node:test";

import { eventually } from "../cluster.js";
import { WebKit, type WebKitOptions, type WebKitPage } from "./driver.js";

const { APPLICATION: address = "", PHOTO: photo = "", SCREENSHOTS: screenshots } = process.env;

function sees(page: WebKitPage, text: RegExp): Promise<void> {
  return eventually(async () => assert.match(await page.evaluate(() => document.body.innerText), text));
}

function seesPhotos(page: WebKitPage, count: number): Promise<void> {
  const loaded = () => [...document.images].filter(({ naturalWidth }) => naturalWidth > 0).length;
  return eventually(async () => assert.equal(await page.evaluate(loaded), count));
}

async function add(page: WebKitPage, text: string): Promise<void> {
  await page.type("[name=text]", text);
  await page.click("section form .primary");
  await sees(page, new RegExp(text));
}

/** Chooses the photo for the first of the user's items that has none. WebDriver cannot use a hidden input. */
async function attach(page: WebKitPage): Promise<void> {
  const choose = (base64: string) => {
    const chosen = new DataTransfer();
    chosen.items.add(new File([Uint8Array.from(atob(base64), (c) => c.charCodeAt(0))], "photo.png", { type: "image/png" }));
    const input = document.querySelector("[type=file]") as HTMLInputElement;
    input.files = chosen.files;
    input.dispatchEvent(new Event("change", { bubbles: true }));
  };
  await page.evaluate(choose, photo);
}

async function signIn(t: TestContext, name: string, options?: WebKitOptions): Promise<WebKitPage> {
  const browser = await WebKit.start(options);
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(address);
  await page.type("[name=name]", name);
  await page.type("[name=email]", `${name}@example.com`);
  await page.click("form button");
  await sees(page, /online/);
  return page;
}

/** Has the Go test stop or start the server. It answers with a line when that is done. */
async function server(command: "stop" | "start"): Promise<void> {
  const input = process.stdin;
  console.log(`${command} the server`);
  await once(input.ref().resume(), "data");
  input.pause().unref();
}

test("two users share the list, one of them in a private window, with Back and without a server", async (t) => {
  const ada = await signIn(t, "Ada");
  await add(ada, "milk");
  await attach(ada);
  const bob = await signIn(t, "Bob", { isPrivate: true });
  await sees(bob, /milk\s+Ada/);
  await seesPhotos(bob, 1);
  await add(bob, "eggs");
  await attach(bob);
  await seesPhotos(ada, 2);

  await ada.goto(`${address}/login/config`);
  await ada.goBack();
  await add(ada, "flour");
  await sees(bob, /flour/);

  await eventually(async () => assert.ok(await ada.evaluate(() => navigator.serviceWorker.controller !== null)));
  await server("stop");
  await ada.reload();
  await sees(ada, /offline/);
  await attach(ada);
  await sees(ada, /2 waiting/);
  await ada.reload();
  await seesPhotos(ada, 3);
  if (screenshots) await writeFile(`${screenshots}/webkit-offline.png`, await ada.screenshot(), "base64");

  await server("start");
  await seesPhotos(bob, 3);
});
