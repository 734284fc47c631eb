// Tells `offline()` (index.ts) where the files of the node are: the WebAssembly program of the edge node, and Go's loader.

import type { Relay } from "./rtc.js";

/** The addresses of what `wasmc -worker` has written. */
export interface NodeFiles {
  /** The address of main.wasm. It names the build, so it must change with the file. */
  wasm: string;
  /** The address of wasm_exec.js. */
  loader: string;
  /** A service worker to register when the node has loaded, relative to `wasm`. */
  serviceWorker?: string | undefined;
  /** For a node that was built with `-friends`: `relay` of @martinelli/client/friends. */
  relay?: Relay | undefined;
}

/** The default of the option `node`. The Vite plugin (vite/index.ts) replaces this module by one that names the files it has built. */
export const built = undefined as NodeFiles | undefined;
