// Queries at run time: their types, their JSON, and their hooks. silos.test.ts runs them at silos, and browser/trips.test.ts offline.
import assert from "node:assert/strict";
import { test } from "node:test";

import { parseHTML } from "linkedom";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { type Condition, from, fromOrdered } from "../src/index.js";
import { MartinelliProvider, type Pages, usePages } from "../src/react.js";
import * as $ from "../src/schema.js";
import { ByOwner, Cards, Items, Likes, Motto, Open, type Parcel, Prices, Steps } from "./app.js";
import { scripted } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

// tsc checks that the uses of Pages in all releases compile: values without `local`, also in mocks of the hook, and reading it.
export const fixture: Pages<string> = { items: ["a"], total: 1, isLoading: false, hasMore: false, loadMore: () => undefined };
export const mocked: ReturnType<typeof usePages> = fixture;
export const isLocal = (pages: Pages<string>): boolean => pages.local satisfies boolean as boolean;
export const useOrigin = (): { local: boolean } => usePages(null);

interface Shipment {
  parcel: Parcel;
  tags: string[];
  weights: Map<number, string>;
  to: { city: string; zip: number } | null;
  previous: Shipment | null;
}

const shipments = from($.view("shipments", $.json as unknown as $.Codec<Shipment>));

test("each value has the JSON form of its Go type", () => {
  const where = (condition: Condition<Shipment>) => (JSON.parse(shipments.where(condition).text) as { where: object }).where;
  const exact = "2026-03-01T12:00:00.000000001Z";
  const cases: [Condition<Shipment>, object][] = [
    [{ field: "parcel.big", in: [1n, 2n ** 60n] }, { in: [1, "1152921504606846976"] }],
    [{ field: "parcel.ratio", lt: Infinity }, { lt: "Infinity" }],
    [{ field: "parcel.sent", ge: $.time.decode(exact) }, { ge: exact }],
    [{ field: "parcel.data", eq: Uint8Array.of(0, 255) }, { eq: "AP8=" }],
    [{ field: "parcel.cards", contains: { owner: "a", title: "t", open: true } }, {}],
    [{ field: "parcel.counts", contains: "a" }, {}],
    [{ field: "weights", contains: 1 }, {}],
    [{ field: "to.zip", ne: null }, {}],
    [{ field: "to", gt: { city: "Rome", zip: 1 } }, {}],
    [{ or: [{ not: { field: ["tags", "parcel.note", "previous.previous.to.city"], words: "a b" } }] }, {}],
  ];
  for (const [condition, encoded] of cases) assert.deepEqual(where(condition), { ...condition, ...encoded });
  assert.throws(() => where({ field: "to.zip", in: [undefined as never] }), /undefined/);

  const card = Open.row({ owner: "a", title: "t", open: true, ofLaterBuild: 1 });
  assert.match(from(Open).where({ field: "", eq: card }).text, /ofLaterBuild/);
});

test("a condition with several operators requires all of them", () => {
  const where = (condition: Condition<Shipment>) => (JSON.parse(shipments.where(condition).text) as { where: object }).where;
  const range = { field: "to.zip", ge: 1, le: 5 } as const;
  const both = {
    and: [
      { field: "to.zip", ge: 1 },
      { field: "to.zip", le: 5 },
    ],
  };
  assert.deepEqual(where(range), both);
  assert.deepEqual(where({ or: [{ not: range }, { and: [range] }] }), { or: [{ not: both }, { and: [both] }] });
  assert.deepEqual(where({ field: "tags", words: "a", contains: "b", not: range }), {
    and: [{ field: "tags", words: "a" }, { field: "tags", contains: "b" }, { not: both }],
  });
  const place = { field: "to", eq: { city: "Rome", zip: 1 } } as const;
  assert.deepEqual(where(place), place, "a value is no condition");
});

test("only the options that are set are sent", () => {
  const sent = (query: { text: string }) => JSON.parse(query.text) as object;
  assert.deepEqual(sent(shipments.orderBy("to.city", "asc", { alphabetical: true, nulls: "last" })), {
    order: [{ field: "to.city", descending: false, alphabetical: true, nulls: "last" }],
  });
  assert.deepEqual(
    sent(shipments.orderBy("to.city", "asc", { alphabetical: false, nulls: undefined })),
    sent(shipments.orderBy("to.city")),
  );
  assert.deepEqual(sent(fromOrdered(ByOwner("ada"), '{"size":3}')), { size: 3, declaredOrder: true });
});

/** It is never called. `tsc` fails if one of the marked lines compiles. */
export function mistakes(): void {
  // @ts-expect-error: there is no such field
  shipments.where({ field: "parcel.nmae", eq: "a" });
  // @ts-expect-error: there is no such operator
  shipments.where({ field: "parcel.name", like: "a" });
  // @ts-expect-error: the operator is missing
  shipments.where({ field: "parcel.name" });
  // @ts-expect-error: the value has the type of another field
  shipments.where({ field: "parcel.big", eq: "1" });
  // @ts-expect-error: so has one of several
  shipments.where({ field: "parcel.sent", in: [new Date(), 1] });
  // @ts-expect-error: so has one that is nested
  shipments.where({ or: [{ not: { field: "to.zip", eq: "1" } }] });
  // @ts-expect-error: there is no pointer on the way
  shipments.where({ field: "parcel.name", eq: null });
  // @ts-expect-error: nothing is less than null
  shipments.where({ field: "parcel.note", lt: null });
  // @ts-expect-error: a number has no words
  shipments.where({ field: "parcel.ratio", words: "a" });
  // @ts-expect-error: also not among strings
  shipments.where({ field: ["tags", "parcel.ratio"], words: "a" });
  // @ts-expect-error: a string is no slice
  shipments.where({ field: "parcel.name", contains: "a" });
  // @ts-expect-error: the slice has strings
  shipments.where({ field: "tags", contains: 1 });
  // @ts-expect-error: slices cannot be compared
  shipments.where({ field: "tags", eq: [] });
  // @ts-expect-error: a path ends at a slice
  shipments.where({ field: "tags.length", eq: 1 });
  // @ts-expect-error: and at a map
  shipments.where({ field: "parcel.counts.a", eq: 1 });
  // @ts-expect-error: a struct with a slice has no order
  shipments.orderBy("parcel");
  // @ts-expect-error: the row of a map has a key and a value
  from(Prices("a")).orderBy("price");
  // @ts-expect-error: the second bound has another type
  shipments.where({ field: "to.zip", ge: 1, le: "5" });
  // @ts-expect-error: nulls are first or last
  shipments.orderBy("to.zip", "asc", { nulls: "never" });
  // @ts-expect-error: this view declares no order
  fromOrdered(Open);
  // @ts-expect-error: a counter has no rows
  from(Likes("a"));
  // @ts-expect-error: a list is no source
  from(Steps("a"));
  // @ts-expect-error: nor is a register
  from(Motto("a"));
}

test("a query is a text, which can be stored and refined", () => {
  const open = from(Cards).where({ field: "open", eq: true }, false, "").orderBy("title", "desc");
  assert.equal(open.text, '{"where":{"field":"open","eq":true},"order":[{"field":"title","descending":true}]}');
  assert.deepEqual(from(Cards, open.text).page().target, open.page().target);

  const stored = from(Cards, '{"where":{"field":"open","eq":true},"order":null,"size":3,"ofLaterRelease":1}');
  assert.deepEqual(stored.where({ field: "owner", eq: "ada" }).orderBy("title").page().target.query, {
    where: {
      and: [
        { field: "open", eq: true },
        { field: "owner", eq: "ada" },
      ],
    },
    order: [{ field: "title", descending: false }],
    size: 3,
    after: "",
    ofLaterRelease: 1,
  });
  for (const none of ["", "null", null]) assert.equal(from(Cards, none).text, "{}");
  for (const wrong of ["[]", "7", "{"]) assert.throws(() => from(Cards, wrong));
});

test("a stored query keeps the digits of a large integer", () => {
  const text = (...values: string[]) => `{"where":{"field":"","in":[${values.join()}]}}`;
  const others = ["7", "0.1234567890123456", "1e+21", '"a\\" 9007199254740993"', '"9007199254740993"'];
  assert.equal(
    from(Cards, text("9007199254740993", "-9007199254740993", ...others)).text,
    text('"9007199254740993"', '"-9007199254740993"', ...others),
  );
});

test("the whole value, which a silo of the last release answers, is an error", async (t) => {
  const { client, silo } = scripted(t);
  const refusal = { code: "Unsupported", message: /Upgrade all silos/ };
  for (const [n, query] of [from(Items("ada")), from(Prices("ada")), from(ByOwner("ada"))].entries()) {
    const read = assert.rejects(client.get<object>(query.page()), refusal);
    const watch = assert.rejects(new Promise((resolve, reject) => client.watch<object>(query.page(), resolve, reject)), refusal);
    if (n === 0) await silo.welcome();
    await silo.say({ id: (await silo.take("read")).id, result: [] });
    await silo.say({ id: (await silo.take("watch")).id, update: { value: [] } });
    await Promise.all([read, watch]);
    await silo.take("stop");
  }
});

function Found({ list, words }: { list: string; words: string }) {
  const { items, isLoading } = usePages(from(Items(list)).where({ field: "", words }), 5);
  return `${items.join()}${isLoading ? "…" : ""}`;
}

test("a query that each render writes anew subscribes once, and the last rows stay while the user types", async (t) => {
  const { client, silo, pass } = scripted(t);
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  const render = (list: string, words: string) => {
    const found = <Found list={list} words={words} />;
    flushSync(() => root.render(<MartinelliProvider client={client}>{found}</MartinelliProvider>));
    return element.textContent;
  };
  const answer = async (words: string, ...items: string[]) => {
    const { id, method, body } = await silo.take("watch");
    assert.deepEqual([method, body], ["query", { where: { field: "", words }, size: 5, after: "" }]);
    await silo.say({ id, update: { value: { items, total: items.length, next: "" } } });
    await pass(500);
  };
  assert.equal(render("home", "t"), "…");
  await silo.welcome();
  await answer("t", "tea", "tofu");
  assert.equal(render("home", "t"), "tea,tofu");
  assert.deepEqual(await silo.rest(), []);

  assert.equal(render("home", "te"), "tea,tofu…");
  await silo.take("stop");
  await answer("te", "tea");
  assert.equal(element.textContent, "tea");

  assert.equal(render("work", "te"), "…", "another source does not show them");
  await answer("te", "tent");
  assert.equal(element.textContent, "tent");
  client.reconnect();
  await pass(500);
  await silo.welcome("bob");
  assert.equal(render("work", "te"), "…", "nor does another user see them");
});
