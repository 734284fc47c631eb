import { createClient } from "@martinelli/client";
import { signIn } from "@martinelli/client/login";
import { offline } from "@martinelli/client/offline";
import { MartinelliProvider } from "@martinelli/client/react";
import { createRoot } from "react-dom/client";

import { Items } from "./grain_gen.js";
import { List } from "./List.js";

const main = document.querySelector("main") ?? document.body;
const fail = (error: unknown) => (main.textContent = `${String(error)}. Reload the page to try again.`);

async function start() {
  const user = await signIn();
  const client = createClient({ url: "/api", token: user.token, offline: offline({ user: user.principal }) });
  // The browser keeps a copy of this, and gives back what the server has lost by the restore of a backup.
  client.offline.hold(Items).catch(console.warn);
  client.offline.onStatus(({ error }) => {
    if (error?.code === "WentBack") client.offline.handBack().catch(console.warn);
  });
  createRoot(main, { onUncaughtError: fail }).render(
    <MartinelliProvider client={client}>
      <List user={user} />
    </MartinelliProvider>,
  );
}

start().catch(fail);
