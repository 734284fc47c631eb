// Open texts and lists, their hooks and CodeMirror, against three silos.
import assert from "node:assert/strict";
import { on } from "node:events";
import { after, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { EditorView, runScopeHandlers } from "@codemirror/view";
import { Window } from "happy-dom";
import { StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { WebSocket } from "ws";

import { sharedCarets, sharedText } from "../src/codemirror/index.js";
import { type Batch, merged, rootId } from "../src/editing/delta.js";
import { openList, openText } from "../src/editing/index.js";
import { useList, useProperty, useText } from "../src/editing/react.js";
import { createClient, createHttpClient } from "../src/node.js";
import { enter } from "../src/presence.js";
import { MartinelliProvider } from "../src/react.js";
import { Carets, Columns, Sheets, Steps, Texts } from "./app.js";
import { eventually, startCluster } from "./cluster.js";
import { checkSplices, editList, editText, randomSplice, seeded } from "./editing.js";

const window = new Window();
Object.assign(globalThis, { window, Window, document: window.document, MutationObserver: window.MutationObserver });

const silos = await startCluster();
const urls = silos.map(({ url }) => url);
const http = createHttpClient({ url: urls, token: "eve", timeout: 60_000 });
after(() => Promise.all([window.happyDOM.close(), ...silos.map((silo) => silo.kill())]));

function connect(t: TestContext, token: string, silo = 0) {
  const client = createClient({ url: [...urls.slice(silo), ...urls], token, timeout: 60_000 });
  t.after(() => client.close());
  return client;
}

async function editor(t: TestContext, key: string, name: string, silo: number) {
  const client = connect(t, name, silo);
  const refused: string[] = [];
  const text = await openText(client, Texts(key), { onRefusal: (_, inserted) => refused.push(inserted) });
  const carets = sharedCarets(text, enter(client, Carets(key)), { name });
  const view = new EditorView({
    parent: document.body,
    extensions: [sharedText(text), carets, EditorView.exceptionSink.of(assert.ifError)],
  });
  t.after(() => view.destroy());
  return {
    ...{ client, text, view, refused },
    shows: (value: string) => eventually(() => assert.equal(view.state.doc.toString(), value)),
    press: (key: string) => runScopeHandlers(view, { key, ctrlKey: true } as KeyboardEvent, "editor"),
  };
}

test("texts and lists are plain variables too", async (t) => {
  const client = connect(t, "ada");
  for (const ref of [Texts("plain"), Columns("plain")]) client.watch<unknown>(ref, () => undefined);
  const [text, list] = [client.variable(Texts("plain")), client.variable(Columns("plain"))];
  await Promise.all([text.set("🍷 red"), text.append(" wine"), text.splice(3, 3, "rosé"), list.append("a", "b", "c"), list.move(0, 2)]);
  await assert.rejects(text.splice(1, 0, "x"), { code: "BadRequest" });
  await assert.rejects(list.splice(NaN, 0, ["x"]), { code: "NotSent" });
  await eventually(() => assert.deepEqual([client.peek(Texts("plain")), client.peek(Columns("plain"))], ["🍷 rosé wine", ["b", "c", "a"]]));
  await http.variable(Sheets("plain")).change({ title: { set: "t" }, rows: { splices: [{ insert: ["r"] }] } });
  await eventually(async () => assert.deepEqual(await http.get(Sheets("plain")), { title: "t", rows: ["r"] }));
  await assert.rejects(openText(client, Texts("vault")), { code: "Denied" });
});

test("a paste that is too large is given back, and typing goes on", async (t) => {
  const refused: [string, number][] = [];
  const text = await openText(connect(t, "ada"), Texts("paste"), { onRefusal: ({ code }, { length }) => refused.push([code, length]) });
  // The second is so large that the silo ends the connection.
  for (const size of [2 << 20, 18 << 20]) {
    text.splice(0, 0, "x".repeat(size));
    await assert.rejects(text.flush(), { code: "TooLarge" });
    assert.deepEqual(refused.splice(0), [["TooLarge", size]]);
    text.splice(0, 0, "a");
    await text.flush();
  }
  await eventually(async () => assert.deepEqual([text.value, await http.get(Texts("paste"))], ["aa", "aa"]));
});

test("hooks show edits at once, and those of others", async (t) => {
  const card = { owner: "", title: "own", open: true };
  function Task({ id }: { id: string }) {
    const [title, text] = useText(Texts(id));
    const [items, list] = useList(Steps(id));
    const unsaved = useProperty(list, "unsaved");
    if (!text || !list) return "loading";
    const edit = () => {
      text.set(`${title}tea`);
      list.append(card);
    };
    return <button onClick={edit}>{`${title} [${items.map(({ value }) => value.title).join()}] ${String(unsaved)}`}</button>;
  }
  const [element, client] = [document.createElement("div"), connect(t, "ada")];
  const root = createRoot(element);
  t.after(() => root.unmount());
  const render = (id: string) =>
    root.render(
      <StrictMode>
        <MartinelliProvider client={client}>
          <Task id={id} />
        </MartinelliProvider>
      </StrictMode>,
    );
  const shows = (text: string) => eventually(() => assert.equal(element.textContent, text));
  render("hooks");
  await shows(" [] 0");
  flushSync(() => render("hooks")); // React subscribes in an effect.
  flushSync(() => element.querySelector("button")?.click());
  assert.equal(element.textContent, "tea [own] 1");
  await shows("tea [own] 0");
  const list = await openList(client, Steps("hooks"));
  const [own] = list.items;
  await http.variable(Steps("hooks")).append({ ...card, title: "other" });
  await shows("tea [own,other] 0");
  assert.equal(list.items[0], own);
  flushSync(() => render("next"));
  assert.equal(element.textContent, "loading");
  await shows(" [] 0");
});

test("CodeMirror shows the others' selections, and undoes only its own typing", async (t) => {
  await http.variable(Texts("cm")).set("a\r\n🍷 wine");
  const [ada, bob] = await Promise.all([editor(t, "cm", "ada", 0), editor(t, "cm", "bob", 1)]);
  await Promise.all([ada.shows("a\n🍷 wine"), bob.shows("a\n🍷 wine")]);
  bob.view.dispatch({ changes: { from: 9, insert: "s" }, selection: { anchor: 5, head: 10 } });
  ada.view.dispatch({ changes: { from: 5, insert: "red " } });
  await bob.shows("a\n🍷 red wines");
  assert.equal(bob.text.value, "a\r\n🍷 red wines");
  await eventually(() => assert.equal(ada.view.dom.querySelector(".cm-peerSelection")?.textContent, "wines"));
  assert.equal(ada.view.dom.querySelector(".cm-peerCaret")?.getAttribute("data-label"), "bob");
  ada.press("z");
  await bob.shows("a\n🍷 wines");
  ada.view.dispatch({ changes: { from: 0, to: 2, insert: "No!" } });
  await ada.shows("a\n🍷 wines");
  assert.deepEqual(ada.refused, ["No!"]);
  ada.view.dispatch({ changes: { from: 0, to: 3 } }); // half of the glass
  await Promise.all([ada.shows("\ufffd wines"), bob.shows("\ufffd wines")]);
  ada.client.close();
  await eventually(() => assert.ok(ada.view.state.readOnly));
});

test("CodeMirror has one line end for each of the text, and keeps those that it does not edit", async (t) => {
  await http.variable(Texts("crlf")).set("one\r\n\r\ntwo\rthree\r\n");
  const { text, view, shows } = await editor(t, "crlf", "ada", 0);
  await shows("one\n\ntwo\nthree\n");
  const has = (value: string) => assert.equal(text.value, value);
  view.dispatch({ changes: [0, 3, 4].map((from) => ({ from, insert: "X" })) });
  has("XoneX\r\nX\r\ntwo\rthree\r\n");
  view.dispatch({ changes: { from: 5, to: 6 } });
  has("XoneXX\r\ntwo\rthree\r\n");
  const [below, words] = [seeded(1), ["\r", "\n", "\r\n", "a", "🍷", ""]];
  for (let round = 0; round < 300; round++) {
    const { at, remove, insert } = randomSplice(round % 3 ? text.value : view.state.doc.toString(), below, words);
    if (round % 3 === 0) view.dispatch({ changes: { from: at, to: at + remove, insert } });
    else if (below(4)) text.splice(at, remove, insert);
    else text.undo();
    if (round % 3 === 0) await Promise.resolve(); // The edit may have made one line end of two.
    assert.equal(view.state.doc.toString(), text.value.replace(/\r\n?/g, "\n"), `round ${round}`);
  }
  await text.flush();
});

/** Writes the text that a million keystrokes leave: 20,000 times, 40 letters at a random place, and 10 of them deleted again. */
async function typeAMillion(key: string): Promise<void> {
  const socket = new WebSocket(`${silos[0].url.replace("http", "ws")}/socket`);
  const messages = on(socket, "message");
  const ask = async (request: object) => {
    socket.send(JSON.stringify(request));
    return JSON.parse(String(((await messages.next()).value as [Buffer])[0])) as { update: Batch };
  };
  await new Promise((resolve) => socket.once("open", resolve));
  await ask({ op: "hello", version: 1, token: "eve" });
  const { seed, writer = "" } = (await ask({ id: 1, op: "watch", name: "texts", key, method: "deltas" })).update;
  socket.close();
  const below = seeded(1);
  for (let done = 0; done < 800_000;) {
    const delta = merged([]);
    for (let n = 0; n < 4000; n++, done += 40) {
      delta.places.push([`${writer}.${done + 1}`, 40, done ? `${writer}.${1 + below(done)}` : rootId, done > 0]);
      delta.contents.push([`${writer}.${done + 1}`, "the quick brown fox jumps over"]);
      delta.deleted.push([`${writer}.${done + 31}`, 10]);
    }
    const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ seed, delta }) };
    await eventually(async () => assert.equal((await fetch(`${silos[0].url}/variables/texts/${key}`, request)).status, 204));
  }
}

test("a reconnection costs what has changed, also at another silo and with unsaved edits", async (t) => {
  await typeAMillion("million");
  let [received, isOnline] = [0, true];
  class Counted extends WebSocket {
    constructor(url: string) {
      super(url.replace(new URL(url).host, new URL(silos[received ? 1 : 0].url).host));
      this.on("message", (data: Buffer) => (received += data.length));
    }
  }
  const client = createClient({ url: urls, token: () => (isOnline ? "ada" : assert.fail("offline")), WebSocket: Counted });
  t.after(() => client.close());
  const text = await openText(client, Texts("million"));
  await eventually(() => assert.equal(text.length, 600_000));
  // The second number of edits is too large for the first sketch.
  for (const [edits, most] of [
    [10, 10_000],
    [200, 200_000],
  ] as const) {
    isOnline = false;
    client.reconnect();
    const splices = Array.from({ length: edits }, (_, i) => ({ at: 7 + (i * 500_000) / edits, remove: i % 3, insert: "né🍷" }));
    await eventually(async () => assert.equal(await http.get(Texts("million")), text.value));
    await fetch(`${silos[0].url}/variables/texts/million`, {
      method: "POST",
      body: JSON.stringify({ splices }),
      headers: { "Content-Type": "application/json" },
    });
    const expected = splices.reduce((all, { at, remove, insert }) => all.slice(0, at) + insert + all.slice(at + remove), text.value);
    text.splice(text.length - 1, 1, "mine");
    const before = received;
    isOnline = true;
    client.reconnect();
    await text.flush();
    await eventually(() => assert.ok(text.value === `${expected.slice(0, -1)}mine`));
    t.diagnostic(`${edits} edits: ${received - before} bytes`);
    assert.ok(received - before <= most, `${received - before} bytes`);
  }
});

test("undo brings back a text that does not fit one message", async (t) => {
  const text = await openText(connect(t, "ada"), Texts("undo"), { onRefusal: assert.ifError });
  for (let n = 0; n < 4; n++) text.splice(0, 0, `${n}🍷`.repeat(60_000));
  const { value } = text;
  text.splice(0, text.length);
  text.undo();
  await text.flush();
  await eventually(async () => assert.ok(text.value === value && (await http.get(Texts("undo"))) === value));
});

test("silos take a divided undo that inserts and deletes", async (t) => {
  const client = connect(t, "ada");
  const text = await openText(client, Texts("replaced"), { onRefusal: assert.ifError });
  const list = await openList(client, Columns("replaced"), { onRefusal: assert.ifError });
  const parts = ["a", "b", "c", "d"].map((letter) => letter.repeat(100_000));
  for (const part of parts) {
    text.splice(text.length, 0, part);
    list.insert(list.length, part);
  }
  text.splice(0, text.length, "new");
  list.splice(0, list.length, ["new"]);
  for (const shared of [text, list]) shared.undo();
  await Promise.all([text.flush(), list.flush()]);
  await eventually(async () => assert.ok((await http.get(Texts("replaced"))) === parts.join("")));
  await eventually(async () => assert.ok((await http.get(Columns("replaced"))).join() === parts.join()));
});

test("random edits converge, through lost connections and refusals", async (t) => {
  const below = seeded(1);
  const users = await Promise.all(
    ["ada", "bob", "cy"].map(async (name, silo) => {
      const user = await editor(t, "random", name, silo);
      const list = await openList(user.client, Columns("random"), { onRefusal: () => undefined });
      [user.text, list].forEach(checkSplices);
      for (const ref of [Texts("random"), Columns("random")]) user.client.watch<unknown>(ref, () => undefined);
      return { ...user, list };
    }),
  );
  for (let round = 0; round < 70; round++) {
    for (const { client, text, list, view } of users) {
      const splices = [randomSplice(text.value, below), randomSplice(text.value, below)];
      view.dispatch({ changes: splices.map(({ at, remove, insert }) => ({ from: at, to: at + remove, insert })) });
      editText(text, below);
      editList(list, below);
      assert.equal(view.state.doc.toString(), text.value);
      if (below(40) === 0) client.reconnect();
    }
    if (round % 30 === 0) await Promise.all([http.variable(Texts("random")).append("Go"), http.variable(Columns("random")).append("Go")]);
    await setTimeout(below(10));
  }
  await eventually(async () => {
    const expected = await Promise.all([http.get(Texts("random")), http.get(Columns("random"))]);
    for (const { client, text, list, view } of users) {
      assert.equal(text.unsaved + list.unsaved, 0);
      assert.deepEqual([view.state.doc.toString(), list.value], expected);
      assert.deepEqual([client.peek(Texts("random")), client.peek(Columns("random"))], expected);
    }
  });
});

test("no keystroke is lost or doubled when a silo is killed", async (t) => {
  const client = connect(t, "ada", 2);
  const keys = ["a", "b", "c", "d", "e", "f"]; // Some have their replica on that silo.
  const texts = await Promise.all(keys.map((key) => openText(client, Texts(key))));
  const line = "the quick brown fox";
  for (const letter of line) {
    for (const text of texts) text.splice(text.length, 0, letter);
    await (letter === "b" ? silos[2].kill() : setTimeout(10));
  }
  await Promise.all(texts.map((text) => text.flush()));
  for (const key of keys) await eventually(async () => assert.equal(await http.get(Texts(key)), line));
  for (const text of texts) assert.equal(text.value, line);
});
