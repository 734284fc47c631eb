// Pages that were written against a release keep compiling. test/api has a list of the types of each release from 811117a on.
// To add the list of a new release, run `RECORD_API=COMMIT make test-web` on that commit.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import ts from "typescript";

import { describe, listApi } from "./api/list.js";

/**
 * Types are compared as text, so a compatible change, such as a wider parameter, can change a line too. This maps each such line of a
 * release to the line that has replaced it. Say in a comment why old pages still compile.
 */
const replaced = new Map<string, string>([
  // `local` may be omitted again, and still reads as a boolean. query.test.tsx compiles both uses.
  ["Pages requires {hasMore, isLoading, items, loadMore, local, total}", "Pages requires {hasMore, isLoading, items, loadMore, total}"],
  ["Pages: readonly local: boolean;", "Pages: readonly local?: any;"],
  // QueryRef inherits these members from PagedRef, which usePages takes.
  ["type QueryRef<R>", "type QueryRef<R> extends PagedRef<R>"],
  ["QueryRef requires {all, page, target}", "QueryRef requires {all}"],
  ["QueryRef: page(): LiveRef<Page<R>>", "PagedRef: page(): LiveRef<Page<R>>"],
  ["QueryRef: page(PageOptions): LiveRef<Page<R>>", "PagedRef: page(PageOptions): LiveRef<Page<R>>"],
  ["QueryRef: readonly target: Target;", "PagedRef: readonly target: Target;"],
  ["function usePages<R>(QueryRef<R> | null): Pages<R>", "function usePages<R>(PagedRef<R> | null): Pages<R>"],
  ["function usePages<R>(QueryRef<R> | null, number): Pages<R>", "function usePages<R>(PagedRef<R> | null, number): Pages<R>"],
  // The parameter is wider, and may be omitted.
  ["function martinelli(PluginOptions): Plugin", "function martinelli(PluginOptions | ModuleOptions): Plugin"],
  // AddressOptions extends FileOptions by an optional member.
  [
    "function fileAddress(HttpClient, FileRef, FileOptions): Promise<FileAddress>",
    "function fileAddress(HttpClient, FileRef, AddressOptions): Promise<FileAddress>",
  ],
  // These results have gained a member, and are still assignable to their old types.
  ...(
    [
      ["const growingSet: <E>(name: string, element: Codec<E>) => VariableRef<readonly E[], GrowingSetWriter<E>>", "E"],
      ["function mapVariable<K, V>(string, Codec<K>, Codec<V>): VariableRef<ReadonlyMap<K, V>, MapWriter<K, V>>", "{ key: K; value: V; }"],
      ["function query<R>(string, Codec<R>): QueryRef<R>", "R"],
      ["function set<E>(string, Codec<E>): VariableRef<readonly E[], SetWriter<E>>", "E"],
      ["function view<R>(string, Codec<R>): LiveRef<readonly R[]>", "R"],
    ] as const
  ).map(([line, row]) => [line, `${line} & Rows<${row}>`] as const),
]);

const missing = (released: string[], now: string[]) => released.filter((line) => !now.includes(replaced.get(line) ?? line));

test("no type of a release is gone or has changed", () => {
  const now = listApi();
  if (process.env.RECORD_API) writeFileSync(`test/api/${process.env.RECORD_API}.txt`, now.join("\n") + "\n");
  const lists = readdirSync("test/api").filter((name) => name.endsWith(".txt"));
  assert.notEqual(lists.length, 0);
  for (const list of lists) {
    const gone = missing(readFileSync(`test/api/${list}`, "utf8").trimEnd().split("\n"), now);
    assert.equal(gone.length, 0, `these lines of test/api/${list} are no longer true:\n${gone.join("\n")}`);
  }
});

test("the list tells additions from breaks", () => {
  const linesOf = (source: string) => ts.createSourceFile("a.d.ts", source, ts.ScriptTarget.Latest, true).statements.flatMap(describe);
  for (const [before, after, breaks] of [
    ["interface A { a: string }", "interface A { a: string; b?: number }", false],
    ["interface A { a: string }", "interface A { a: string; b: number }", true],
    ["interface A { a: string }", "interface A { a?: string }", true],
    ["type A = { a?: string }", "type A = { a?: number }", true],
    ["function f(a: string): void", "function f(renamed: string, b?: number): void", false],
    ["function f(a?: string): void", "function f(a: string): void", true],
    ["class C { private p; m(): void }", "class C { m(): void; n(): void }", false],
    ["class C { m(): void }", "class C {}", true],
  ] as const) {
    assert.equal(missing(linesOf(before), linesOf(after)).length > 0, breaks, `${before} becomes ${after}`);
  }
});
