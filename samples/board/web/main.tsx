import { createClient, createHttpClient } from "@martinelli/client";
import { offline } from "@martinelli/client/offline";
import { MartinelliProvider, useLive, useOfflineStatus } from "@martinelli/client/react";
import { type ReactNode, StrictMode } from "react";
import { createRoot } from "react-dom/client";

import { Account, Boards } from "../grain_gen.js";
import { BoardPage } from "./BoardPage.js";
import { MyCards } from "./MyCards.js";
import { Boundary, Prompt } from "./parts.js";
import { me, switchUser, useRoute } from "./session.js";
import { Sidebar } from "./Sidebar.js";
import { Problems } from "./Sync.js";

function SignIn() {
  async function signIn(text: string) {
    const name = text.toLowerCase();
    await createHttpClient({ url: "/api", token: name }).grain(Account(name)).check();
    switchUser(name);
  }
  return (
    <section className="welcome">
      <h1>Martinelli board</h1>
      <p>Pick a name. Then open a private window, and pick another.</p>
      <Prompt
        name="user"
        placeholder="Your name"
        button="Sign in"
        pattern="[A-Za-z0-9\-]+"
        title="Letters from a to z, digits and hyphens"
        maxLength={40}
        autoFocus
        onEnter={signIn}
      />
    </section>
  );
}

function Page() {
  const { board, card } = useRoute();
  const boards = useLive(Boards(me));
  if (!boards) return <p className="empty">Loading…</p>;
  if (!board) return <MyCards boards={boards} />;
  const membership = boards.get(board);
  if (!membership || membership.left) return <p className="empty">This board shows when you have accepted an owner’s offer.</p>;
  return (
    <Boundary key={board}>
      <BoardPage id={board} name={membership.name} card={card} />
    </Boundary>
  );
}

/** Signing out closes the store in all tabs, before they load again. */
function Session({ children }: { children: ReactNode }) {
  return useOfflineStatus().state === "closed" ? <p className="empty">Signing out…</p> : <Boundary>{children}</Boundary>;
}

createRoot(document.getElementById("root") ?? document.body).render(
  <StrictMode>
    {me ? (
      <MartinelliProvider client={createClient({ url: "/api", token: me, offline: offline({ app: "board", user: me }) })}>
        <Session>
          <Sidebar />
          <main>
            <Page />
          </main>
        </Session>
        <Problems />
      </MartinelliProvider>
    ) : (
      <SignIn />
    )}
  </StrictMode>,
);
