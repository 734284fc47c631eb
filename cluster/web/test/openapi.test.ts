// Tests the document of `grainc -openapi`, which `make test-web` writes, and clients that do not use this package.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFile, readFile, writeFile } from "node:fs/promises";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import { Validator } from "@seriousme/openapi-schema-validator";
import { Ajv2020 } from "ajv/dist/2020.js";
import generate, { astToString } from "openapi-typescript";
import ts from "typescript";

import { startSilo } from "./cluster.js";

interface Schema {
  $ref?: string;
  anyOf?: Schema[];
  type?: string;
  format?: string;
  examples?: unknown[];
  items?: Schema;
  properties?: Record<string, Schema>;
}

interface Body {
  content?: Record<string, { schema: Schema }>;
}

interface Operation {
  operationId: string;
  requestBody?: Body;
  responses: Record<string, Body>;
}

const folder = "build/openapi";
const clients = "../../integration/internal/web/clients";
const text = await readFile(`${folder}/openapi.json`, "utf8");
const { paths, components } = JSON.parse(text) as {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
};
const silo = await startSilo();
after(() => silo.kill());

test("a published validator accepts the document", async () => {
  const validator = new Validator();
  assert.deepEqual(await validator.validate(text), { valid: true });
  assert.equal(validator.version, "3.1");
});

test("a client from a public generator calls grains", async () => {
  await writeFile(`${folder}/paths.ts`, astToString(await generate(text)));
  await copyFile(`${clients}/generated.ts`, `${folder}/client.ts`);
  const program = ts.createProgram([`${folder}/client.ts`], {
    strict: true,
    skipLibCheck: true,
    module: ts.ModuleKind.NodeNext,
    types: [],
  });
  assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(program), ts.createCompilerHost({})), "");
  program.emit();
  const { shop } = (await import(pathToFileURL(`${folder}/client.js`).href)) as { shop: (url: string) => Promise<object> };
  const expected = { balance: "9007199254740993", error: "web.ErrSoldOut", who: ["grace", "grace/ä"], price: 3, field: "millis" };
  assert.deepEqual(await shop(silo.url), expected);
});

test("a Python script with the standard library calls grains", async () => {
  const { stdout } = await promisify(execFile)("python3", ["-I", "-S", `${clients}/plain.py`, silo.url]);
  assert.equal(stdout, "balance 9007199254740993\n422 web.TooPoor {'lacks': 5}\n'\\U0001f377' 2026-03-01T12:00:00Z\n1 2 3\n");
});

/** Makes a value from nothing but its schema. */
function example(schema: Schema = {}): unknown {
  if (schema.$ref) return example(components.schemas[schema.$ref.replace(/.*\//, "")]);
  if (schema.examples) return schema.examples[0];
  if (schema.anyOf) return example(schema.anyOf[0]);
  switch (schema.type) {
    case "object":
      return Object.fromEntries(Object.entries(schema.properties ?? {}).map(([name, member]) => [name, example(member)]));
    case "array":
      return [example(schema.items)];
    case "string":
      return schema.format === "date-time" ? "2026-03-01T12:00:00Z" : "text";
    case "boolean":
      return true;
    case "null":
      return null;
    default:
      return 1;
  }
}

test("every operation takes and answers what the document says", async () => {
  const ajv = new Ajv2020({ strict: false, validateFormats: false });
  const problems: Record<string, unknown> = {};
  for (const [path, operations] of Object.entries(paths)) {
    // Writes come before reads.
    for (const [method, { operationId, requestBody, responses }] of Object.entries(operations).reverse()) {
      const filled = path.replace("{key}", "7").replace("{id}", "1.999999").replace("{round}", "1");
      const url = silo.url + filled + (path.includes("by-owner") ? "?group=7" : "");
      const body = requestBody ? JSON.stringify(example(requestBody.content?.["application/json"]?.schema)) : null;
      const response = await fetch(url, { method, body, headers: { Authorization: "Bearer 7" } });
      const type = response.headers.get("Content-Type");
      const schema = response.ok ? responses[response.status]?.content?.[type ?? ""]?.schema : components.schemas.Problem;
      assert.ok(type ? schema : responses[response.status], `${operationId} answers ${response.status} with ${type ?? "nothing"}`);
      if (!type?.endsWith("json")) {
        await response.body?.cancel();
        continue;
      }
      const answer: unknown = await response.json();
      assert.ok(ajv.validate({ ...schema, components }, answer), `${operationId}: ${ajv.errorsText()}`);
      // What a run still allows depends on how far it has come.
      const isLate = path.startsWith("/sagas/") && [409, 422].includes(response.status);
      if (!response.ok && !isLate) problems[operationId] = (answer as { name: string }).name;
    }
  }
  // The example of a write has all its members, and the document says that an update cannot be combined with the others.
  assert.deepEqual(problems, { roomFail: "Failed", notesKeys: "Denied", tasksWrite: "BadRequest" });
});
