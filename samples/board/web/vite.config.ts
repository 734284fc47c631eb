import { fileURLToPath } from "node:url";

import { defineConfig } from "vite";

// This sample builds the client from its sources. Your application imports "@martinelli/client/vite", and needs no alias.
import { martinelli } from "../../../cluster/web/src/vite/index.js";

export default defineConfig({
  plugins: [martinelli({ go: "..", quality: 5, friends: true })],
  resolve: { alias: { "@martinelli/client": fileURLToPath(new URL("../../../cluster/web/src", import.meta.url)) } },
  build: {
    chunkSizeWarningLimit: 800,
    reportCompressedSize: false,
    // "use client" is for frameworks that render on a server. Vite's plugin for React hides this warning too.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
