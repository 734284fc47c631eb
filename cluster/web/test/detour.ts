// The TypeScript part of grainc's test with random interfaces. It checks each value against the OpenAPI document, decodes it by
// the generated code, and encodes it again. See codegen/internal/roundtrip.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

import { Ajv2020 } from "ajv/dist/2020.js";

import { json, struct, type Grain, type Json, type Method } from "../src/schema.js";

const schemas = {
  Args: "requestBody/content/application~1json/schema",
  Result: "responses/200/content/application~1json/schema",
  Element: "responses/200/content/text~1event-stream/x-data-schema/properties/value",
};

function isGrain(exported: unknown): exported is Grain<unknown, Record<string, unknown>> {
  return typeof exported === "function" && "keys" in exported;
}

export async function detour(generated: object, documentFile: string): Promise<void> {
  const ajv = new Ajv2020({ strict: false, validateFormats: false, inlineRefs: false, code: { optimize: false } });
  ajv.addSchema(JSON.parse(readFileSync(documentFile, "utf8")) as object, "api");
  const kinds = new Map<string, Method[]>();
  for (const grain of Object.values(generated).filter(isGrain)) {
    const { kind } = grain(grain.keys.decode(null));
    kinds.set(kind.name, Object.values(kind.methods()));
  }
  for await (const line of createInterface({ input: process.stdin })) {
    const [kind, name, part, value] = JSON.parse(line) as [string, string, keyof typeof schemas, Json];
    const method = kinds.get(kind)?.find((m) => m.name === name);
    assert.ok(method, `${kind} has no method ${name}`);
    const hasBody = part === "Args" ? Object.keys(method.params).length > 0 : method.result !== undefined;
    const schema = `api#/paths/~1grains~1${kind}~1%7Bkey%7D~1${name}/post/${schemas[part]}`;
    assert.ok(!hasBody || ajv.validate(schema, value), `${line} does not fit the OpenAPI document: ${ajv.errorsText()}`);
    const codec = part === "Args" ? struct<unknown>(() => method.params) : (method.result ?? json);
    console.log(JSON.stringify(codec.encode(codec.decode(value))));
  }
}
