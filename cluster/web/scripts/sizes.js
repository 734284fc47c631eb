// Prints what the client adds to a page, in bytes: minified, with brotli at its best quality, and without React.
// "calls" is the HTTP client with the generated code of one grain. "live" is every export but the offline node.
import { fileURLToPath } from "node:url";
import { brotliCompressSync } from "node:zlib";

import { build } from "esbuild";

const root = fileURLToPath(new URL("..", import.meta.url));

async function size(contents) {
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: root },
    tsconfig: `${root}/tsconfig.json`,
    external: ["react"],
    format: "esm",
    bundle: true,
    minify: true,
    write: false,
  });
  return brotliCompressSync(outputFiles[0].contents).length;
}

const calls = await size(`
  export { createHttpClient, MartinelliError } from "./src/index.ts";
  export { Account, ErrSoldOut } from "../../integration/internal/web/grain_gen.ts";`);
const live = await size(`
  export * from "./src/index.ts";
  export * from "./src/react.ts";
  export * from "./src/schema.ts";`);
console.log(JSON.stringify({ calls, live }));
