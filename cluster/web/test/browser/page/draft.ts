import type { Client } from "@martinelli/client";
import { YjsProvider } from "@martinelli/client/yjs";
import { Doc } from "yjs";

import { Awareness, Drafts } from "../../app.js";

export async function draftOf(client: Client, key: string): Promise<YjsProvider> {
  const provider = new YjsProvider(client, Drafts(key), new Doc(), { room: Awareness(key) });
  await provider.loaded;
  return provider;
}
