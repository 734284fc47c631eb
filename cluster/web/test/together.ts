// Tests of presence and of the provider for Yjs. They share the silos of silos.test.ts.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import * as Y from "yjs";

import { type Client, createClient } from "../src/node.js";
import { enter, type Presence } from "../src/presence.js";
import { type YjsOptions, YjsProvider } from "../src/yjs/index.js";
import { Awareness, Banned, type Caret, Carets, Drafts, Lobby } from "./app.js";
import { eventually, type Silo } from "./cluster.js";

const caret = (name: string): Caret => ({ anchor: "", head: "", name });
const sees = (member: Presence<Caret>, ...all: string[]) =>
  eventually(() => assert.deepEqual(member.others.map(({ principal, value }) => `${principal}:${value.name}`).sort(), all));
const textOf = ({ doc }: YjsProvider) => doc.getText().toJSON();
const reads = (provider: YjsProvider, text: string) => eventually(() => assert.equal(textOf(provider), text));

function provide(client: Client, key: string, options: YjsOptions = {}, doc = new Y.Doc()): YjsProvider {
  return new YjsProvider(client, Drafts(key), doc, { room: Awareness(key), onError: assert.ifError, ...options });
}

function type(provider: YjsProvider, text: string): Promise<void> {
  provider.doc.getText().insert(textOf(provider).length, text);
  return provider.flush();
}

/** Returns what checks, after the first client's silo has died, that both have gone on. */
export async function beforeKill(one: Client, other: Client): Promise<() => Promise<void>> {
  const [writer, reader] = [provide(one, "kill"), provide(other, "kill")];
  await type(writer, "before");
  return async () => {
    writer.awareness.setLocalState({ name: "after" });
    await type(writer, " and after");
    await reads(reader, "before and after");
    await eventually(() => assert.deepEqual(reader.awareness.getStates().get(writer.doc.clientID), { name: "after" }));
  };
}

export function testTogether([first, second, third]: [Silo, Silo, Silo]): void {
  function connect(t: TestContext, { url }: Silo, token: string | (() => string), timeout = 60_000): Client {
    const client = createClient({ url, token, timeout });
    t.after(() => client.close());
    return client;
  }

  test("presence: values come with their principals, outlast a connection, and go", async (t) => {
    for (const room of [Carets("a"), Lobby]) {
      const client = connect(t, first, "ada");
      const [ada, bob] = [enter(client, room), enter(connect(t, second, "bob"), room)];
      bob.set(caret(""));
      await sees(ada, "bob:");
      let changes = 0;
      bob.onOthers(() => changes++);
      for (let i = 1; i <= 1000; i++) ada.set(caret(String(i)));
      await sees(bob, "ada:1000");
      assert.equal(changes, 1);
      client.reconnect();
      assert.deepEqual(ada.others, []);
      ada.set(caret("back"));
      await Promise.all([sees(ada, "bob:"), sees(bob, "ada:back")]);
      bob.set(null);
      await sees(ada);
      ada.leave();
      await sees(bob);
    }
  });

  test("presence: refusals are reported, and the member goes on", async (t) => {
    const client = connect(t, first, "ada");
    const codes: string[] = [];
    const open = (key: string) => enter(client, Carets(key), { onError: ({ code }) => codes.push(`${key} ${code}`) });
    const [denied, large] = [open("b"), open("b"), open("vault")];
    denied.set(caret("forbidden"));
    large.set(caret("x".repeat(3000)));
    await eventually(() => assert.deepEqual(codes.sort(), ["b Denied", "b TooLarge", "vault Denied"]));
    denied.set(caret("fine"));
    await sees(large, "ada:fine");
  });

  test("yjs: two writers merge at once, and a third loads all", async (t) => {
    const prepared = new Y.Doc();
    prepared.getText().insert(0, "😀");
    const writers = [provide(connect(t, first, "ada"), "a", {}, prepared), provide(connect(t, second, "bob"), "a")];
    await Promise.all(writers.map((writer) => reads(writer, "😀")));
    for (let i = 0; i < 60; i++) await Promise.all(writers.map((writer, n) => type(writer, String(n))));
    const client = connect(t, third, "cy");
    const reader = provide(client, "a");
    await eventually(() => assert.equal(textOf(reader).length, 122));
    await Promise.all(writers.map((writer) => reads(writer, textOf(reader))));
    await type(reader, ".");
    await eventually(async () => assert.ok((await client.get(Drafts("a"))).length < 40));
  });

  test("yjs: edits outlast timeouts without a connection, and a refusal", async (t) => {
    let isOnline = false;
    const client = connect(t, first, () => (isOnline ? "dee" : assert.fail("offline")), 100);
    const other = connect(t, first, "bob");
    const [writer, reader] = [provide(client, "b"), provide(other, "b")];
    const saved = type(writer, "offline");
    for (let i = 0; i < 2; i++) await assert.rejects(client.get(Drafts("b")), { code: "Timeout" });
    isOnline = true;
    await saved;
    await reads(reader, "offline");

    const banned = connect(t, first, "eve");
    const refused = provide(banned, "b", { onError: () => undefined });
    await reads(refused, "offline");
    await banned.variable(Banned).add("eve");
    await assert.rejects(type(refused, ", refused"), { code: "Denied" });
    await banned.variable(Banned).remove("eve");
    await type(refused, ", allowed");
    await reads(reader, "offline, refused, allowed");
  });

  test("yjs: a lost piece is written again, and what is no piece is skipped", async (t) => {
    const client = connect(t, first, "ada");
    const writer = provide(client, "c", { onError: () => undefined });
    await writer.loaded;
    await type(writer, "lost");
    await client.variable(Drafts("c")).remove(...(await client.get(Drafts("c"))));
    await client.variable(Drafts("c")).add("rubbish");
    await type(writer, " and found");
    const codes: string[] = [];
    await reads(provide(connect(t, first, "bob"), "c", { onError: ({ code }) => codes.push(code) }), "lost and found");
    assert.deepEqual(codes, ["BadResponse"]);

    client.reconnect();
    await client.variable(Drafts("c")).remove(...(await client.get(Drafts("c"))));
    await reads(provide(connect(t, first, "cy"), "c"), "lost and found");
  });

  test("yjs: edits are not written for the next user", async (t) => {
    let user = "ada";
    const client = connect(t, first, () => user);
    const writer = provide(client, "d", { onError: () => undefined });
    await writer.loaded;
    user = "bob";
    client.reconnect();
    await assert.rejects(type(writer, "of ada"), { code: "Cancelled" });
    await assert.rejects(type(writer, "more"), { code: "Closed" });
    user = "bad";
    client.reconnect();
    const signedOut = provide(client, "d", { onError: () => undefined });
    await assert.rejects(type(signedOut, "of bob"), { code: "Unauthenticated" });
    user = "cy";
    client.reconnect();
    await assert.rejects(signedOut.flush());
    assert.deepEqual(await client.get(Drafts("d")), []);
  });

  test("yjs: saving goes on when too large a paste is deleted, and a cache adds only what is new", async (t) => {
    const client = connect(t, first, "ada");
    const writer = provide(client, "f", { onError: () => undefined });
    await writer.loaded;
    await assert.rejects(type(writer, "x".repeat(1 << 20)), { code: "TooLarge" });
    writer.doc.getText().delete(0, 1 << 20);
    await type(writer, "small");
    await reads(provide(connect(t, first, "bob"), "f"), "small");
    const { length } = await client.get(Drafts("f"));
    const cached = provide(connect(t, first, "cy"), "f");
    Y.applyUpdate(cached.doc, Y.encodeStateAsUpdate(writer.doc));
    await cached.flush();
    assert.equal((await client.get(Drafts("f"))).length, length);
  });

  test("yjs: awareness follows the room, and nobody gets another's id or hides a state", async (t) => {
    const [ada, bob] = [provide(connect(t, first, "ada"), "e"), provide(connect(t, second, "bob"), "e")];
    const { clientID } = ada.doc;
    const shows = (id: number, state?: object) => eventually(() => assert.deepEqual(bob.awareness.getStates().get(id), state));
    ada.awareness.setLocalStateField("name", "Ada");
    await shows(clientID, { name: "Ada" });
    const eve = connect(t, third, "eve");
    const claims = [clientID, bob.doc.clientID, 7].map((id) => {
      const member = enter(eve, Awareness("e"));
      member.set({ client: BigInt(id), state: id === 7 ? "no JSON" : `{"name":"Eve"}` });
      return member;
    });
    const witness = enter(eve, Awareness("e"));
    await eventually(() => assert.equal(witness.others.length, 5));
    ada.awareness.setLocalStateField("name", "still Ada");
    await shows(clientID, { name: "still Ada" });
    const late = provide(connect(t, first, "cy"), "e");
    const named = (provider: YjsProvider) =>
      [...provider.awareness.getStates().keys()].flatMap((id) => provider.principalOf(id) ?? []).sort();
    await eventually(() =>
      assert.deepEqual(
        [named(bob), named(late)],
        [
          ["ada", "cy", "eve"],
          ["ada", "bob", "eve", "eve"],
        ],
      ),
    );
    assert.deepEqual([bob.principalOf(clientID), bob.awareness.getLocalState(), late.principalOf(clientID)], ["ada", {}, undefined]);
    ada.doc.destroy();
    await shows(clientID); // Eve still claims it.
    for (const member of claims) member.leave();
  });
}
