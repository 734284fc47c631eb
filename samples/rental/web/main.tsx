import { createClient } from "@martinelli/client";
import { signIn } from "@martinelli/client/login";
import { offline } from "@martinelli/client/offline";
import { MartinelliProvider } from "@martinelli/client/react";
import { createRoot } from "react-dom/client";

import { Account, Memberships } from "./grain_gen.js";
import { Organisations } from "./Organisations.js";
import { Boundary, Failure, Header, Notices } from "./parts.js";

const root = createRoot(document.querySelector("main") ?? document.body);

async function start() {
  const user = await signIn({ eraseOnSignOut: true });
  const client = createClient({ url: "/api", token: user.token, offline: offline({ user: user.principal }) });
  const account = client.grain(Account(user.principal));
  client.onConnection(({ status }) => status === "online" && void account.refresh().catch(console.warn));
  client.offline.hold(Memberships(user.principal)).catch(console.warn);
  client.offline.onStatus(({ error }) => error?.code === "WentBack" && void client.offline.handBack().catch(console.warn));
  root.render(
    <MartinelliProvider client={client}>
      <Header title="Rental" user={user} onDelete={(signal) => client.grain(Account(user.principal), { signal }).delete()}>
        You will leave all organisations, and your name, e-mail address and photos will be erased. Your bookings stay, without your name.
      </Header>
      <Boundary name="Your organisations">
        <Organisations me={user.principal} />
      </Boundary>
      <Notices />
    </MartinelliProvider>,
  );
}

start().catch((error: unknown) => root.render(<Failure name="The page" error={error} onRetry={() => location.reload()} />));
