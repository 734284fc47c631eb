import { createClient } from "@martinelli/client";
import { signIn } from "@martinelli/client/login";
import { keysOf, offline } from "@martinelli/client/offline";
import { MartinelliProvider } from "@martinelli/client/react";
import { createRoot } from "react-dom/client";

import { Header } from "./Header.js";
import { Account, Items, Names } from "./grain_gen.js";
import { List } from "./List.js";
import { Boundary, Failure, Notices } from "./parts.js";

const root = createRoot(document.querySelector("main") ?? document.body);

async function start() {
  const user = await signIn({ eraseOnSignOut: true });
  const client = createClient({ url: "/api", token: user.token, offline: offline({ user: user.principal }) });
  const account = client.grain(Account(user.principal));
  client.onConnection(({ status }) => status === "online" && void account.refresh().catch(console.warn));
  // The browser keeps a copy of these, and gives back what the server has lost by the restore of a backup.
  client.offline.hold(Items, keysOf(Names, "user:")).catch(console.warn);
  client.offline.onStatus(({ error }) => error?.code === "WentBack" && void client.offline.handBack().catch(console.warn));
  root.render(
    <MartinelliProvider client={client}>
      <Header title="Our list" user={user} onDelete={(signal) => client.grain(Account(user.principal), { signal }).delete()}>
        Your name, e-mail address and photos will be erased. The texts of your items stay on the list.
      </Header>
      <Boundary name="The list">
        <List me={user.principal} />
      </Boundary>
      <Notices />
    </MartinelliProvider>,
  );
}

start().catch((error: unknown) => root.render(<Failure name="The page" error={error} onRetry={() => location.reload()} />));
