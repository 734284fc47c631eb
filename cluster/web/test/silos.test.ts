import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";

import WebSocket from "ws";

import {
  type Client,
  type ClientOptions,
  createClient,
  createHttpClient,
  from,
  fromOrdered,
  type LiveRef,
  type Query,
} from "../src/node.js";
import * as app from "./app.js";
import { eventually, startCluster, startSilo } from "./cluster.js";
import { beforeKill, testTogether } from "./together.js";

const silos = await startCluster();
const [first, second, third] = silos;
after(() => Promise.all(silos.map((silo) => silo.kill())));

function connect(t: TestContext, options: Partial<ClientOptions> = {}): Client {
  const client = createClient({ url: first.url, token: "ada", timeout: 60_000, ...options });
  t.after(() => client.close());
  return client;
}

/** Waits for the first value, and returns an array that gets all of them. */
async function history<T>(client: Client, ref: LiveRef<T>): Promise<T[]> {
  const values: T[] = [];
  await new Promise((resolve, reject) => client.watch(ref, (value) => resolve(values.push(value)), reject));
  return values;
}

const upTo = (last: number) => Array.from({ length: last }, (_, i) => i + 1);

for (const by of ["http", "socket"]) {
  const open = (t: TestContext) => (by === "http" ? createHttpClient({ url: first.url, token: by }) : connect(t, { token: by }));

  test(`${by}: queries filter, order and page sets, maps and views`, async (t) => {
    const client = open(t);
    for (const key of [`query by ${by}`, by === "http" ? ".." : "."]) {
      const prices = client.variable(app.Prices(key));
      await Promise.all([prices.set("Thé vert", 2n ** 60n), prices.set("thermos", 7n), prices.set("theatre", 1n), prices.set("milk", 9n)]);
      const query = from(app.Prices(key)).where({ field: "key", words: "the" }, { field: "value", gt: 1n }).orderBy("value", "desc");
      const { items, total, next } = await client.get(query.page({ limit: 1 }));
      assert.deepEqual([items, total], [[{ key: "Thé vert", value: 2n ** 60n }], 2]);
      const last = await client.get(from(app.Prices(key), query.text).page({ after: next }));
      assert.deepEqual([last.items, last.next], [[{ key: "thermos", value: 7n }], undefined]);

      const count = async (words: string) => (await client.get(from(app.Prices(key)).where({ field: "key", words }).page())).total;
      assert.deepEqual(await Promise.all(["m²".repeat(100), "\0\ud800m"].map(count)), [1, 1]);
      await assert.rejects(count("m²".repeat(101)), { code: "TooLarge" });
    }

    const cards = ["a", "b", "c"].map((title) => ({ owner: by, title: `query ${title}`, open: true }));
    await client.variable(app.Cards).add(...cards);
    for (const source of [app.Cards, app.Open, app.ByOwner(by)]) {
      const query = from(source)
        .where({ field: "owner", eq: by }, { field: "title", in: ["query a", "query c"] })
        .orderBy("title", "desc");
      await eventually(async () => assert.deepEqual((await client.get(query.page())).items, [cards[2], cards[0]]));
    }
    await eventually(async () => assert.deepEqual((await client.get(fromOrdered(app.ByOwner(by)).page())).items, cards));
    await client.variable(app.Cards).remove(...cards);
    await eventually(async () => assert.equal((await client.get(from(app.ByOwner(by)).page())).total, 0));
    await assert.rejects(client.get(from(app.Cards, '{"where":{"field":"gone","eq":1}}').page()), {
      code: "BadRequest",
      field: "where.field",
    });
  });

  test(`${by}: queries take ranges and options of the order`, async (t) => {
    const client = open(t);
    const owner = `names by ${by}`;
    const cards = ["Zoe", "adam", "Émile", "Bo"].map((title) => ({ owner, title, open: true }));
    await client.variable(app.Cards).add(...cards);
    const titles = async (query: Query<app.Card>) => {
      const first = await client.get(query.page({ limit: 2 }));
      const rest = first.next ? (await client.get(query.page({ after: first.next }))).items : [];
      return [...first.items, ...rest].map((card) => card.title);
    };
    const own = from(app.Cards).where({ field: "owner", eq: owner });
    assert.deepEqual(await titles(own.orderBy("title", "asc", { alphabetical: true, nulls: "last" })), ["adam", "Bo", "Émile", "Zoe"]);
    assert.deepEqual(await titles(own.where({ field: "title", ge: "C", le: "b" })), ["Zoe", "adam"]);
    await client.variable(app.Cards).remove(...cards);
  });

  test(`${by}: calls carry values, keys and the principal`, async (t) => {
    const client = open(t);
    const parcel: app.Parcel = {
      name: "é\u2028😀",
      big: -(2n ** 63n),
      ratio: NaN,
      sent: new Date(1e12),
      data: Uint8Array.of(0, 255),
      cards: [{ owner: "", title: "t", open: true }],
      counts: { a: 1 },
      note: null,
    };
    const room = client.grain(app.Room(by));
    assert.deepEqual(await room.echo(parcel), parcel);
    for (const key of ["", ".", "..", "-", "/", "a/b?c#d %+é"]) assert.deepEqual(await client.grain(app.Room(key)).who(), [by, key]);
    await Promise.all([room.poke(), room.mail()]);
    await assert.rejects(room.echo({ ...parcel, name: "x".repeat(3 << 20) }), { code: "TooLarge" });
  });

  test(`${by}: errors have their types and fates`, async (t) => {
    const client = open(t);
    const account = client.grain(app.Account(`poor ${by}`));
    await assert.rejects(account.purchase("unicorn", 1n), (error) => app.ErrSoldOut.is(error) && error.fate === "run");
    await assert.rejects(account.purchase("tea", 5n), (error) => app.TooPoor.from(error)?.lacks === 5n && !app.ErrSoldOut.is(error));
    await assert.rejects(client.grain(app.Room("vault")).who(), { code: "Denied", fate: "not-run", status: 403 });
    await assert.rejects(client.grain(app.Room("a")).fail("panic"), { code: "Panic" });
    await assert.rejects(client.variable(app.Likes("a")).add(0.5), { code: "NotSent", fate: "not-run" });
    const misspelled = { owner: by, Title: "lost", open: true } as unknown as app.Card;
    await assert.rejects(client.variable(app.Cards).add(misspelled), { code: "NotSent", message: /title is missing, and Title/ });
    await assert.rejects(client.outcome("no id"), { code: "BadRequest" });
  });

  test(`${by}: a key of the caller's holds over two clients`, async (t) => {
    for (const client of [open(t), open(t)])
      assert.equal(await client.grain(app.Account(`key ${by}`), { idempotencyKey: "k" }).deposit(5n), 5n);
  });

  test(`${by}: iterators run to their end, or until the reader leaves`, async (t) => {
    const room = open(t).grain(app.Room(by));
    for (const last of [0, 700, 2 ** 30]) {
      const numbers = [];
      for await (const n of room.count(last, 0)) if (numbers.push(n) === 800) break;
      assert.deepEqual(numbers, upTo(Math.min(last, 800)));
    }
  });

  test(`${by}: sagas complete, fail and are cancelled`, async (t) => {
    const client = open(t);
    const order = { account: `saga ${by}`, item: "tea", price: 0n, approvedBy: "" };
    const run = (id: string) => client.saga(app.Checkout(`${id}/${by}`));
    await assert.rejects(run("good").status(), { code: "NoRun" });
    await run("good").start(order);
    assert.equal((await run("good").status()).phase, "running");
    assert.deepEqual(await run("good").data(), order);
    await run("good").resume();
    await run("good").signal("approved", "bob");
    assert.deepEqual(await run("good").wait(), { ...order, approvedBy: "bob" });
    await run("bad").start({ ...order, item: "unicorn" });
    await assert.rejects(run("bad").wait(), { code: app.ErrSoldOut.code, step: "pay", reason: "sold out" });
    for (const end of ["cancel", "abandon"] as const) {
      await run(end).start(order);
      await run(end)[end]();
      await assert.rejects(run(end).wait(), { code: "SagaFailed" });
    }
  });

  test(`${by}: one call starts a run and waits for it, and a signal names its round`, async (t) => {
    const client = open(t);
    const order = { account: `saga ${by}`, item: "tea", price: 0n, approvedBy: "" };
    const run = (id: string) => client.saga(app.Checkout(`${id}/${by}`));
    const result = run("both").wait({ start: order });
    await eventually(async () => assert.equal((await run("both").status()).step, "approved"));
    await assert.rejects(run("both").signal("approved", "eve", { round: 2 }), { code: "WrongRound", fate: "not-run" });
    await run("both").signal("approved", "bob", { round: 1 });
    assert.deepEqual(await result, { ...order, approvedBy: "bob" });
    await assert.rejects(run("both bad").wait({ start: { ...order, item: "unicorn" } }), { code: app.ErrSoldOut.code, step: "pay" });
  });

  test(`${by}: each type of variable is written, read, and watched at another silo`, async (t) => {
    const [client, other] = [open(t), connect(t, { url: second.url })];
    async function check<T>(ref: LiveRef<T>, write: () => Promise<void>, expected: NoInfer<T>) {
      await history(other, ref);
      await write();
      assert.deepEqual(await client.get(ref), expected);
      await eventually(() => assert.deepEqual(other.peek(ref), expected));
    }
    const [pins, prices, seats, visits] = [app.Pins(by), app.Prices(by), app.Seats(by), app.Visits(BigInt(by.length))];
    const card = { title: "t", open: false, owner: by };
    await check(pins, () => client.variable(pins).add(card), [card]);
    await check(pins, () => client.variable(pins).remove({ ...card }), []);
    for (const price of [1n, 2n ** 60n]) await check(prices, () => client.variable(prices).set("tea", price), new Map([["tea", price]]));
    await check(prices, () => client.variable(prices).remove("tea"), new Map());
    await check(app.Likes(by), () => client.variable(app.Likes(by)).add(-3), -3);
    await check(visits, () => client.variable(visits).add(2n), 2);
    await check(seats, () => client.variable(seats).add(5), 5);
    await check(seats, () => client.variable(seats).take(2), 3);
    await assert.rejects(client.variable(seats).take(4), { code: "NoRights" });
    assert.equal(await client.get(app.Title(by)), null);
    await check(app.Title(by), () => client.variable(app.Title(by)).set(""), "");
    await check(app.Motto(by), () => client.variable(app.Motto(by)).set("m"), ["m"]);
    for (const on of [true, false]) await check(app.Lit(by), () => client.variable(app.Lit(by)).set(on), on);
  });

  test(`${by}: the parts of a struct are written and watched`, async (t) => {
    const client = open(t);
    const teams = await history(connect(t, { url: second.url }), app.Teams(by));
    const { change } = client.variable(app.Teams(by));
    const card = { title: "t", open: false, owner: by };
    await change({
      name: { set: "n" },
      motto: { set: "m" },
      cards: { add: [card] },
      pins: { add: [card] },
      tags: { add: ["t"] },
      prices: { put: [{ key: "tea", value: 2n ** 60n }] },
      score: { likes: { increment: -2 }, seats: { increment: 3n }, lit: { set: true }, armed: { set: false } },
      piles: { update: [{ key: "p", value: { add: [card] } }] },
      roles: { update: [{ key: "ada", value: { set: "boss" } }] },
      rights: { update: [{ key: "ada", value: { update: [{ key: "read", value: { set: true } }] } }] },
    });
    await change({ pins: { remove: [card] }, piles: { delete: ["p"] } });
    // @ts-expect-error -- a GSet has no removals
    await assert.rejects(change({ tags: { remove: ["t"] } }), { code: "NotSent" });
    const expected: (typeof teams)[number] = {
      name: "n",
      motto: ["m"],
      cards: [card],
      pins: [],
      tags: ["t"],
      prices: new Map([["tea", 2n ** 60n]]),
      score: { likes: -2, visits: 0, seats: 3, lit: true, armed: false },
      piles: new Map(),
      roles: new Map([["ada", ["boss"]]]),
      rights: new Map([["ada", new Map([["read", true]])]]),
    };
    await eventually(() => assert.deepEqual(teams.at(-1), expected));
  });

  test(`${by}: the keys of a family have their type`, async (t) => {
    const client = open(t);
    const key = 2n ** 60n + BigInt(by.length);
    assert.ok(!(await client.keys(app.Visits)).includes(key));
    await client.variable(app.Visits(key)).add(1);
    await eventually(async () => assert.ok((await client.keys(app.Visits)).includes(key)));
    assert.deepEqual(await client.keys(app.Armed), []);
  });

  test(`${by}: views and pages follow their variable`, async (t) => {
    const client = open(t);
    const cards = ["a", "b", "c"].map((title) => ({ owner: by, title, open: true }));
    const view = await history(connect(t, { url: third.url }), app.Open);
    await client.variable(app.Cards).add(...cards);
    await eventually(async () => {
      const page = await client.get(app.ByOwner(by).page({ limit: 2 }));
      assert.deepEqual(page.items, cards.slice(0, 2));
      assert.deepEqual(await client.get(app.ByOwner(by).page({ after: page.next })), { items: cards.slice(2), total: 3, next: undefined });
      assert.deepEqual(new Set(await client.get(app.ByOwner(by).all())), new Set(cards));
      assert.deepEqual(new Set(await client.get(app.Open)), new Set(cards));
      assert.deepEqual(new Set(view.at(-1)), new Set(cards));
    });
    await client.variable(app.Cards).remove(...cards);
    await eventually(() => assert.deepEqual(view.at(-1), []));
  });
}

test("writes show at once and once, and a refused one is taken back", async (t) => {
  const client = connect(t);
  const notes = await history(client, app.Notes("ada"));
  const { add } = client.variable(app.Notes("ada"));
  await Promise.all([assert.rejects(add("forbidden"), { code: "Denied" }), add("fine")]);
  assert.deepEqual(notes, [[], ["forbidden"], ["forbidden", "fine"], ["fine"]]);

  const likes = await history(client, app.Likes("fast"));
  await Promise.all(upTo(50).map(() => client.variable(app.Likes("fast")).add(1)));
  assert.deepEqual(likes, [0, ...upTo(50)]);
});

test("a request whose answer is lost takes effect once, although its retry goes to another silo", async (t) => {
  let toLose = 0;
  class Lossy extends WebSocket {
    override emit(event: string, ...args: unknown[]): boolean {
      if (toLose === 0 || event !== "message" || !String(args[0]).includes('"result"')) return super.emit(event, ...args);
      toLose--;
      this.terminate();
      return true;
    }
  }
  const client = connect(t, { url: silos.map((silo) => silo.url), WebSocket: Lossy });
  const [likes, seats] = [client.variable(app.Likes("lost")), client.variable(app.Seats("lost"))];
  const account = client.grain(app.Account("lost"), { idempotencyKey: true });
  const buy = () => client.variable(app.Baskets).change({ update: [{ key: "tea", value: { increment: 1 } }] });
  for (const request of [buy, () => likes.add(1), () => seats.add(5), () => seats.take(2), () => account.deposit(1n)]) {
    toLose = 1;
    await request();
    assert.equal(toLose, 0);
  }
  assert.equal(await account.balance(), 1n);
  await eventually(async () => assert.equal((await client.get(app.Baskets)).get("tea"), 1));
  await eventually(async () => assert.deepEqual([await client.get(app.Likes("lost")), await client.get(app.Seats("lost"))], [1, 3]));
});

test("a refused login fails calls, and the next user does not keep the watches of the last", async (t) => {
  let token = "bad";
  const client = connect(t, { token: () => token });
  const room = client.grain(app.Room("a"));
  await assert.rejects(room.who(), { code: "Unauthenticated", fate: "not-run" });
  token = "ada";
  assert.deepEqual(await room.who(), ["ada", "a"]);
  await history(client, app.Notes("ada"));
  const ended = assert.rejects(new Promise((_, reject) => client.watch(app.Notes("ada"), () => undefined, reject)), { code: "Denied" });
  token = "bob";
  client.reconnect();
  assert.deepEqual(await room.who(), ["bob", "a"]);
  await ended;
  assert.equal(client.peek(app.Notes("ada")), undefined);
});

test("events come once and in order over many connections", async (t) => {
  const alone = await startSilo(); // these silos keep events in their own memory
  t.after(() => alone.kill());
  const [client, http] = [connect(t, { url: alone.url }), createHttpClient({ url: alone.url })];
  const counts: number[] = [];
  client.subscribe(
    app.Sales("a"),
    ({ value }) => {
      if (counts.push(Number(value.count)) % 5 === 0) client.reconnect();
    },
    { after: "start" },
  );
  for (const n of upTo(30)) await (n % 2 ? client : http).publish(app.Sales("a"), { item: "tea", count: BigInt(n) });
  await eventually(() => assert.deepEqual(counts, upTo(30)));
});

testTogether(silos);

test("the client's silo is killed: all counts once, and watches, sagas and observers go on", async (t) => {
  const url = silos.map((silo) => silo.url);
  const [client, http] = [connect(t, { url }), createHttpClient({ url, token: "ada", timeout: 60_000 })];
  const likes = await history(client, app.Likes("kill"));
  const items = await history(client, app.Items("kill"));
  const room = client.grain(app.Room("kill"));
  const heard = new Set<string>();
  client.observe(app.Listener, { said: (who, text) => heard.add(`${who}: ${text}`) }, { register: (ref) => room.join(ref), renew: 500 });
  const hears = (text: string) =>
    eventually(async () => {
      await room.say(text);
      assert.ok(heard.has(`ada: ${text}`));
    });
  await hears("before");
  const run = client.saga(app.Checkout("kill"));
  await run.start({ account: "kill", item: "tea", price: 0n, approvedBy: "" });
  const finished = run.wait();
  const afterKill = await beforeKill(client, connect(t, { url: second.url }));

  const rounds = 30;
  const repeat = async (act: (round: number) => Promise<unknown>) => {
    for (const round of upTo(rounds)) await act(round);
  };
  await Promise.all([
    ...[client, http].map((caller) => repeat(() => caller.grain(app.Account("kill"), { idempotencyKey: true }).deposit(1n))),
    repeat((round) => Promise.all([client.variable(app.Likes("kill")).add(1), round === 10 && first.kill()])),
  ]);
  assert.equal(await http.grain(app.Account("kill")).balance(), BigInt(2 * rounds));
  await eventually(async () => assert.equal(await http.get(app.Likes("kill")), rounds));
  assert.deepEqual(likes, [0, ...upTo(rounds)]);
  await http.variable(app.Items("kill")).add("after");
  await eventually(() => assert.deepEqual(items.at(-1), ["after"]));
  await hears("after");
  await afterKill();
  await run.signal("approved", "bob");
  assert.equal((await finished).approvedBy, "bob");
});
