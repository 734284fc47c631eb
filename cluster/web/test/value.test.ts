import assert from "node:assert/strict";
import { test } from "node:test";

import { Value } from "../src/offline/value.js";

test("a node's page equals the silo's although they spell the next differently", () => {
  const page = new Value({ target: { kind: "view", name: "cards", page: { limit: 1 } } });
  page.replace({ items: ["tea"], next: "encrypted" });
  assert.ok(page.is({ items: ["tea"], next: "plain" }));
  assert.ok(!page.is({ items: ["tea"] }));
  assert.ok(!page.is({ items: ["milk"], next: "encrypted" }));
});
