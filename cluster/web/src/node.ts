// The package's entry in Node.js. It uses ws, because the global WebSocket of Node.js delivers messages that arrive together
// without letting promises settle between them.
import WebSocket from "ws";

import { createClient as create } from "./client.js";

export * from "./index.js";

/** Delivers each message in a task of its own, as browsers do. The client relies on promises settling between two messages. */
class NodeWebSocket extends WebSocket {
  constructor(url: string) {
    super(url, { allowSynchronousEvents: false });
  }
}

/** Creates a client with live data. It connects at its first use, and keeps the process alive until `close`. */
export const createClient: typeof create = (options) => create({ ...options, WebSocket: options.WebSocket ?? NodeWebSocket });
