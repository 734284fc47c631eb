import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";

import { parseHTML } from "linkedom";
import { Component, type ReactNode, StrictMode, useEffect } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

import { createClient, from, type MartinelliError } from "../src/node.js";
import {
  MartinelliProvider,
  useConnection,
  useEvents,
  useGrain,
  useLive,
  useLiveResult,
  useObserver,
  usePages,
  usePresence,
  useVariable,
} from "../src/react.js";
import { ByOwner, Cards, Carets, Items, Listener, Notes, Room, Sales } from "./app.js";
import { eventually, startSilo } from "./cluster.js";
import { problem, scripted } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

const silo = await startSilo();
const client = createClient({ url: silo.url, token: "ada" });
after(async () => {
  client.close();
  await silo.kill();
});

class Boundary extends Component<{ children: ReactNode }, { code?: string }> {
  override state: { code?: string } = {};
  static getDerivedStateFromError({ code }: MartinelliError) {
    return { code };
  }
  override render() {
    return this.state.code ?? this.props.children;
  }
}

function mount(t: TestContext, first: ReactNode, through = client) {
  const element = document.createElement("div");
  const root = createRoot(element, { onCaughtError: () => undefined });
  t.after(() => root.unmount());
  const render = (children: ReactNode) =>
    flushSync(() =>
      root.render(
        <StrictMode>
          <MartinelliProvider client={through}>
            <Boundary>{children}</Boundary>
          </MartinelliProvider>
        </StrictMode>,
      ),
    );
  render(first);
  return {
    render,
    text: () => element.textContent,
    shows: (text: string) => eventually(() => assert.equal(element.textContent, text)),
    click: () => flushSync(() => element.querySelector("button")?.click()),
  };
}

function List({ of }: { of: string }) {
  const [items, { add }] = useVariable(Items(of));
  return <button onClick={() => void add("milk")}>{items ? `[${items.join()}]` : "loading"}</button>;
}

// The scripted tests come first. Their simulated time cannot clear the real timers of a client that has connected.
test("components share one watch, which ends with the last of them", async (t) => {
  const { client, silo } = scripted(t);
  const page = mount(t, <List of="a" />, client);
  await silo.welcome();
  const { id } = await silo.take("watch");
  await silo.say({ id, update: { value: ["tea"] } });
  page.render(
    <p>
      <List of="a" />
      <List of="a" />
    </p>,
  );
  assert.equal(page.text(), "[tea][tea]");
  assert.deepEqual(await silo.rest(), []);
  page.render(null);
  assert.deepEqual(await silo.rest(), [{ op: "stop", id }]);
});

test("a server renders the loading state, and does not connect", (t) => {
  const { client, silo } = scripted(t);
  assert.equal(
    renderToString(
      <MartinelliProvider client={client}>
        <List of="a" />
      </MartinelliProvider>,
    ),
    "<button>loading</button>",
  );
  assert.equal(silo.wires.length, 0);
});

test("a refused watch gets its value when the user has signed in", async (t) => {
  function Secret() {
    const { value, error } = useLiveResult(Notes("bob"));
    return error?.code ?? value;
  }
  const { client, silo } = scripted(t);
  const page = mount(t, <Secret />, client);
  await silo.welcome("guest");
  await silo.say({ id: (await silo.take("watch")).id, error: problem("Denied", "not-run") });
  assert.equal(page.text(), "Denied");
  client.reconnect();
  await silo.welcome("bob");
  const { id } = await silo.take("watch");
  await silo.say({ id, update: { value: ["mine"] } });
  assert.equal(page.text(), "mine");
  page.render(null);
  assert.deepEqual(await silo.rest(), [{ op: "stop", id }]);
});

test("a write shows in the same render, and another key never shows the old value", async (t) => {
  const page = mount(t, <List of="a" />);
  await page.shows("[]");
  page.click();
  assert.equal(page.text(), "[milk]");
  page.render(<List of="b" />);
  assert.equal(page.text(), "loading");
  await page.shows("[]");
});

test("null skips a watch, and a refusal reaches the error boundary", async (t) => {
  function Secret({ of }: { of?: string }) {
    return (
      <>
        {useConnection().principal}
        {useLive(of ? Notes(of) : null)}
      </>
    );
  }
  const page = mount(t, <Secret />);
  await page.shows("ada");
  page.render(<Secret of="bob" />);
  await page.shows("Denied");
});

test("pages are live, and stay while more rows load", async (t) => {
  function Titles() {
    const { items, hasMore, isLoading, loadMore } = usePages(ByOwner("ada"), 2);
    return <button onClick={loadMore}>{[...items.map(({ title }) => title), hasMore && "+", isLoading && "…"]}</button>;
  }
  const add = (title: string) => client.variable(Cards).add({ owner: "ada", title, open: true });
  const page = mount(t, <Titles />);
  await Promise.all(["b", "c", "d"].map(add));
  await page.shows("bc+");
  page.click();
  assert.equal(page.text(), "bc+…");
  await page.shows("bcd");
  await add("a");
  await page.shows("abcd");
});

test("pages go on beyond the megabyte that a silo sends at once", async (t) => {
  const rows = Array.from({ length: 500 }, (_, i) => String(1000 + i).padEnd(5000, "x"));
  function Count() {
    const { items, hasMore, isLoading, loadMore } = usePages(from(Items("long")), 300);
    const isRight = items.every((item, i) => item === rows[i]);
    return <button onClick={loadMore}>{[items.length, hasMore && "+", isLoading && "…", !isRight && " wrong"]}</button>;
  }
  for (let at = 0; at < rows.length; at += 100) await client.variable(Items("long")).add(...rows.slice(at, at + 100));
  const page = mount(t, <Count />);
  await page.shows("300+");
  page.click();
  await page.shows("500");
  await client.variable(Items("long")).remove(...rows.splice(0, 1));
  await page.shows("499");
});

test("the last events of a stream are kept", async (t) => {
  function Sold() {
    return useEvents(Sales("a"), { after: "start", keep: 2 }).map(({ value }) => value.item);
  }
  const page = mount(t, <Sold />);
  for (const item of "abc") await client.publish(Sales("a"), { item, count: 1n });
  await page.shows("bc");
});

test("an observer follows its dependencies", async (t) => {
  let heard = "";
  function Ear({ at }: { at: string }) {
    const room = useGrain(Room(at));
    useObserver(Listener, { said: (_, text) => (heard = `${text} in ${at}`) }, { register: (ref) => room.join(ref) }, [room]);
    return null;
  }
  const page = mount(t, null);
  for (const room of ["hall", "attic"]) {
    page.render(<Ear at={room} />);
    await eventually(async () => {
      await client.grain(Room(room)).say(room);
      assert.equal(heard, `${room} in ${room}`);
    });
  }
  page.render(<Ear at="vault" />);
  await page.shows("Denied");
});

test("usePresence is in a room while it is mounted", async (t) => {
  function Who({ room, name }: { room: string; name: string }) {
    const [others, set] = usePresence(Carets(room));
    useEffect(() => set({ anchor: "", head: "", name }), [set, name]);
    return `with ${others.map(({ value }) => value.name).join()}`;
  }
  const [one, two] = [mount(t, <Who room="a" name="one" />), mount(t, <Who room="a" name="two" />)];
  await Promise.all([one.shows("with two"), two.shows("with one")]);
  two.render(<Who room="b" name="two" />);
  assert.equal(two.text(), "with ");
  await one.shows("with ");
});
