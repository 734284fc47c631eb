import { fileURLToPath } from "node:url";

import { defineConfig } from "vite";

import { martinelli } from "../../../src/vite/index.js";

const prebuilt = process.env.PREBUILT_NODE;

export default defineConfig({
  plugins: [martinelli(prebuilt ? { prebuilt } : { go: "../../../../../integration/internal/web", quality: 0 })],
  resolve: { alias: { "@martinelli/client": fileURLToPath(new URL("../../../src", import.meta.url)) } },
  cacheDir: "../../../build/vite",
  build: { outDir: "../../../build/page", emptyOutDir: true, reportCompressedSize: false, minify: false },
});
