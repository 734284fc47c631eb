import { fileURLToPath } from "node:url";

import { defineConfig } from "vite";

import { martinelli } from "../../../src/vite/index.js";

export default defineConfig({
  plugins: [martinelli({ go: "../../../../../integration/internal/trips", quality: 0 })],
  resolve: { alias: { "@martinelli/client": fileURLToPath(new URL("../../../src", import.meta.url)) } },
  cacheDir: "../../../build/vite-trips",
  build: { outDir: "../../../build/trips", emptyOutDir: true, reportCompressedSize: false, minify: false },
});
