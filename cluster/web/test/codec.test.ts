// grainc's test with random interfaces sends values of every type there and back. These are the cases that it cannot see.
import assert from "node:assert/strict";
import { test } from "node:test";

import * as $ from "../src/codec.js";

test("an integer is never rounded", () => {
  assert.equal($.int.decode("9007199254740993"), 9007199254740993n);
  assert.equal($.int.decode("12"), 12);
  assert.equal($.bigint.decode(12), 12n);
  for (const wrong of [1.5, NaN, 2 ** 53]) assert.throws(() => $.int.encode(wrong), RangeError);
});

test("a time keeps its nanoseconds until it is changed", () => {
  const date = $.time.decode("2026-03-01T12:00:00.123456789Z");
  assert.equal(date.getTime(), Date.UTC(2026, 2, 1, 12, 0, 0, 123));
  assert.equal($.time.encode(date), "2026-03-01T12:00:00.123456789Z");
  date.setUTCHours(13);
  assert.equal($.time.encode(date), "2026-03-01T13:00:00.123Z");
});

test("a struct talks to earlier and later builds", () => {
  const card = $.struct(() => ({ title: $.string, tags: $.array($.string), constructor: $.int }));
  assert.deepEqual(card.decode({ title: "a" }), { title: "a", tags: [], constructor: 0 });
  const edited = { ...card.decode({ title: "a", due: 7 }), title: "b", selected: true };
  assert.deepEqual(card.encode(edited), { title: "b", tags: [], constructor: 0, due: 7 });
});

test("the key __proto__ is data", () => {
  const counts = $.record($.array($.int));
  const text = '{"__proto__":[1]}';
  assert.equal(JSON.stringify(counts.encode(counts.decode(JSON.parse(text) as $.Json))), text);
});

test("a struct key has Go's text", () => {
  const key = $.structKey([
    ["wine", $.string],
    ["at", [["year", $.integerKey]]],
  ]);
  assert.equal(key.encode({ at: { year: 2019 }, wine: "a,b\\" }), "a\\,b\\\\,2019");
  assert.deepEqual(key.decode("a\\,b\\\\,2019"), { wine: "a,b\\", at: { year: 2019n } });
});

test("a negative zero keeps its sign where its type is not known", () => {
  const error = $.errorValue.decode({ message: "cold", value: { degrees: [-0, 0] } });
  assert.equal(JSON.stringify($.errorValue.encode(error)), '{"message":"cold","value":{"degrees":["-0",0]}}');
  const earlier = $.struct<{ name: string }>(() => ({ name: $.string }));
  assert.equal(JSON.stringify(earlier.encode(earlier.decode({ name: "ice", degrees: -0 }))), '{"name":"ice","degrees":"-0"}');
});
