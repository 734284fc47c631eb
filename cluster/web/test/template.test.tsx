// The account menu and the forms of a new application (codegen/martinelli/template), in simulated time.
import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";

import { Window } from "happy-dom";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { renderToStaticMarkup } from "react-dom/server";

import { Account } from "../../../codegen/martinelli/template/web/grain_gen.js";
import { Header } from "../../../codegen/martinelli/template/web/Header.js";
import { Boundary, Failure, Notices } from "../../../codegen/martinelli/template/web/parts.js";
import { MartinelliError } from "../src/index.js";
import type { OfflineStatus } from "../src/offline/index.js";
import { MartinelliProvider, report } from "../src/react.js";
import { scripted, settle } from "./scripted.js";

const window = new Window();
const { document, FormData } = window;
Object.assign(globalThis, { window, document, FormData });
after(() => window.happyDOM.close());

/** Lets React render, and run its effects. */
async function rendered(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await settle();
}

function button(label: string) {
  const found = [...document.querySelectorAll("button")].find(({ textContent }) => textContent === label);
  assert(found, `There is no button "${label}" in: ${document.body.textContent}`);
  return found;
}

async function press(...labels: string[]): Promise<void> {
  for (const label of labels) {
    button(label).click();
    await rendered();
  }
}

async function escape(): Promise<void> {
  document.querySelector("dialog")?.close();
  await rendered();
}

/** Shows the header of a client that is still connecting. */
async function page(t: TestContext, differences: Partial<OfflineStatus> = {}) {
  const status = { state: "offline", pending: 0, unsaved: 0, refused: 0, ...differences };
  const script = scripted(t, { offline: (thin) => Object.assign(thin, { status, onStatus: () => () => undefined }) });
  const signOut = t.mock.fn(() => Promise.resolve());
  const user = { principal: "ada", name: "Ada", email: "", roles: [], token: () => Promise.resolve(""), signOut };

  const root = createRoot(document.body.appendChild(document.createElement("main")) as unknown as Element);
  t.after(() => root.unmount());
  flushSync(() =>
    root.render(
      <MartinelliProvider client={script.client}>
        <Header title="List" user={user} onDelete={(signal) => script.client.grain(Account("ada"), { signal }).delete()}>
          All will be erased.
        </Header>
        <Notices />
      </MartinelliProvider>,
    ),
  );
  await rendered();
  return { ...script, signOuts: () => signOut.mock.callCount() };
}

for (const [how, dismiss] of Object.entries({ "Keep it": () => press("Keep it"), Escape: escape })) {
  test(`a deletion that waits for a connection does not happen after ${how}`, async (t) => {
    const { silo, pass, signOuts } = await page(t);
    await press("Delete account…", "Delete account");
    assert.match(document.body.textContent, /Waiting for a connection/);
    await dismiss();
    assert.equal(document.querySelectorAll("dialog, aside p").length, 0);

    await silo.welcome();
    await pass(5000);
    assert(!(await silo.rest()).some(({ op }) => op === "call"));
    assert.equal(signOuts(), 0);
  });
}

test("a deletion that is not dismissed happens when the connection returns", async (t) => {
  const { silo, signOuts } = await page(t);
  await press("Delete account…", "Delete account");
  await silo.welcome();
  const { id } = await silo.take("call");
  await silo.say({ id });
  assert.equal(signOuts(), 1);
});

test("the page does not pretend to cancel a deletion that has been sent", async (t) => {
  const { silo } = await page(t);
  await silo.welcome();
  await press("Delete account…", "Delete account");
  await silo.take("call");
  assert(button("Keep it").disabled);

  await escape();
  assert.match(document.body.textContent, /too late to cancel/);
});

test("a sign-out without unsent work does not ask", async (t) => {
  const { signOuts } = await page(t);
  await press("Sign out");
  assert.equal(signOuts(), 1);
});

for (const status of [{ pending: 1 }, { unsaved: 1 }, { refused: 1 }, { state: "loading" }] as const) {
  test(`a sign-out asks first with ${JSON.stringify(status)}`, async (t) => {
    const { signOuts } = await page(t, status);
    await press("Sign out", "Stay signed in");
    assert.equal(signOuts(), 0);

    await press("Sign out", "Sign out anyway");
    assert.equal(signOuts(), 1);
  });
}

test("a denial shows the rule's reason, or else a plain sentence", () => {
  for (const [reason, expected] of [
    ["Only staff may sweep.", "Only staff may sweep."],
    ["no rule allows it", "You do not have permission."],
    ["no rule allows this update of the field Author", "You do not have permission."],
    [undefined, "You do not have permission."],
  ] as const) {
    const error = new MartinelliError({ code: "Denied", message: "not authorized", fate: "not-run", reason });
    assert(
      renderToStaticMarkup(<Failure name="The list" error={error} onRetry={() => undefined} />).includes(`<p>${expected}</p>`),
      reason,
    );
  }
});

test("a reported error shows until it is dismissed", async (t) => {
  await page(t);
  report(new Error("The shelf is full."));
  await rendered();
  assert.match(document.body.textContent, /The shelf is full/);

  await press("Dismiss");
  assert.doesNotMatch(document.body.textContent, /The shelf is full/);
});

test("a boundary shows an error, and its children after another attempt", async (t) => {
  let isBroken = true;
  function Shelf() {
    if (isBroken) throw new Error("It is locked.");
    return "Three bottles";
  }

  const main = document.body.appendChild(document.createElement("main"));
  const root = createRoot(main as unknown as Element, { onCaughtError: () => undefined });
  t.after(() => root.unmount());
  flushSync(() =>
    root.render(
      <Boundary name="The shelf">
        <Shelf />
      </Boundary>,
    ),
  );
  assert.match(main.textContent, /The shelf cannot be shown.*It is locked/);

  isBroken = false;
  await press("Try again");
  assert.equal(main.textContent, "Three bottles");
});
