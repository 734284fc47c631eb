// Lists the types that the package's entry points export, with one fact per line. A compatible addition only adds lines.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";

import ts from "typescript";

const printer = ts.createPrinter({ removeComments: true });

/** Returns a node as one line. It leaves out which file a type comes from, so that types can move. */
function text(node: ts.Node | undefined): string {
  if (node === undefined) return "";
  const printed = printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile());
  return printed.replace(/import\("\.[^"]*"\)\./g, "").replace(/\s+/g, " ");
}

function generics(node: { typeParameters?: readonly ts.TypeParameterDeclaration[] | undefined }): string {
  return node.typeParameters ? `<${node.typeParameters.map(text).join(", ")}>` : "";
}

/** Has a line for each number of arguments that a caller may pass, so a new optional parameter changes none. */
function signature(name: string, node: ts.SignatureDeclaration): string[] {
  const types = node.parameters.map((p) => text(p.dotDotDotToken) + text(p.type));
  const required = node.parameters.filter((p) => !p.questionToken && !p.dotDotDotToken).length;
  const lines = [];
  for (let count = required; count <= types.length; count++) {
    lines.push(`${name}${generics(node)}(${types.slice(0, count).join(", ")})${node.type ? ": " : ""}${text(node.type)}`);
  }
  return lines;
}

const isHidden = (node: ts.Declaration) => (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) !== 0;

function member(owner: string, node: ts.TypeElement | ts.ClassElement): string[] {
  const flags = ts.getCombinedModifierFlags(node);
  if (isHidden(node) || (node.name && ts.isPrivateIdentifier(node.name))) return [];
  if (ts.isConstructorDeclaration(node)) return signature(`new ${owner}`, node);
  if (ts.isMethodSignature(node) || ts.isMethodDeclaration(node)) {
    return signature(`${owner}: ${flags & ts.ModifierFlags.Static ? "static " : ""}${text(node.name)}${text(node.questionToken)}`, node);
  }
  return [`${owner}: ${text(node)}`];
}

/** Applications build values of object types, in tests for example. So the required members share a line: one more is a break. */
function objectType(name: string, members: readonly ts.TypeElement[]): string[] {
  const required = new Set(members.filter((m) => m.name && !m.questionToken).map((m) => text(m.name)));
  return [`${name} requires {${[...required].sort().join(", ")}}`, ...members.flatMap((m) => member(name, m))];
}

/** Returns the lines of one declaration of a .d.ts file. */
export function describe(node: ts.Node): string[] {
  if (ts.isFunctionDeclaration(node)) return signature(`function ${text(node.name)}`, node);
  if (ts.isVariableDeclaration(node)) return [`const ${text(node)}`];
  if (ts.isEnumDeclaration(node)) return node.members.map((m) => `enum ${text(node.name)}.${text(m)}`);
  if (ts.isTypeAliasDeclaration(node)) {
    const head = `type ${text(node.name)}${generics(node)}`;
    return ts.isTypeLiteralNode(node.type) ? [head, ...objectType(text(node.name), node.type.members)] : [`${head} = ${text(node.type)}`];
  }
  if (ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node)) {
    const name = text(node.name);
    const head = name + generics(node) + (node.heritageClauses ?? []).map(text).join("");
    if (ts.isInterfaceDeclaration(node)) return [`type ${head}`, ...objectType(name, node.members)];
    return [`class ${head}`, ...node.members.flatMap((m) => member(name, m))];
  }
  return [];
}

/** Writes the .d.ts files as the package's build does, but into outDir. Returns the compiler's options. */
function emitDeclarations(outDir: string): ts.CompilerOptions {
  const config = ts.parseJsonConfigFileContent(JSON.parse(readFileSync("tsconfig.build.json", "utf8")), ts.sys, resolve("."));
  const options = { ...config.options, outDir, emitDeclarationOnly: true, noCheck: true };
  if (ts.createProgram(config.fileNames, options).emit().emitSkipped) throw new Error("no declarations were written: run make lint-web");
  return options;
}

/** Lists the exports of the package in the working directory, and all of its types that they refer to. */
export function listApi(): string[] {
  const outDir = resolve("build/api");
  const { exports } = JSON.parse(readFileSync("package.json", "utf8")) as { exports: Record<string, string | { default: string }> };
  const fileOf = (target: string | { default: string }) =>
    (typeof target === "string" ? target : target.default).replace("./dist", outDir).replace(/\.js$/, ".d.ts");
  const program = ts.createProgram(Object.values(exports).map(fileOf), emitDeclarations(outDir));
  const checker = program.getTypeChecker();
  const original = (symbol: ts.Symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);

  const lines = new Set<string>();
  const reached = new Set<ts.Symbol>();
  for (const [entry, target] of Object.entries(exports)) {
    const file = program.getSourceFile(fileOf(target));
    const module = file && checker.getSymbolAtLocation(file);
    if (!module) throw new Error(`the entry point ${entry} has no declarations`);
    for (const symbol of checker.getExportsOfModule(module)) {
      lines.add(`export ${entry} ${symbol.name}`);
      const isValue = original(symbol).flags & ts.SymbolFlags.Value && !symbol.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration);
      if (isValue) lines.add(`export ${entry} ${symbol.name} as a value`);
      reached.add(original(symbol));
    }
  }
  const follow = (node: ts.Node): void => {
    // Constructors and protected members lead to internal types, of which applications never get a value.
    if (ts.isConstructorDeclaration(node) || (ts.isClassElement(node) && isHidden(node))) return;
    const symbol = ts.isIdentifier(node) && checker.getSymbolAtLocation(node);
    if (symbol) reached.add(original(symbol));
    node.forEachChild(follow);
  };
  // The loop also visits the symbols that follow adds.
  for (const symbol of reached) {
    for (const declaration of symbol.declarations ?? []) {
      if (!declaration.getSourceFile().fileName.startsWith(outDir)) continue;
      for (const line of describe(declaration)) lines.add(line);
      follow(declaration);
    }
  }
  return [...lines].sort();
}
