import { fileURLToPath } from "node:url";

import { defineConfig } from "vite";

// This sample builds the client from its sources. Your application imports "@martinelli/client/vite", and needs no alias.
import { martinelli } from "../../../cluster/web/src/vite/index.js";

export default defineConfig({
  // The packages are named only because this module has other applications too.
  plugins: [martinelli({ go: ["../org", "../equipment"], quality: 5 })],
  resolve: { alias: { "@martinelli/client": fileURLToPath(new URL("../../../cluster/web/src", import.meta.url)) } },
  build: {
    reportCompressedSize: false,
    // "use client" is for frameworks that render on a server.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
