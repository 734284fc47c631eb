import { createClient } from "@martinelli/client";
import { MartinelliProvider } from "@martinelli/client/react";
import { StrictMode, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

import { Conversation } from "./Conversation.js";
import { Boundary, Prompt } from "./parts.js";
import { Sidebar } from "./Sidebar.js";

// There is no login: the token is the name. Each tab has its own.
const client = createClient({ url: "/api", token: () => encodeURIComponent(sessionStorage.getItem("name") ?? "") });

function onNavigation(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

function App() {
  const [me, setMe] = useState(sessionStorage.getItem("name"));
  const room = useSyncExternalStore(onNavigation, () => decodeURIComponent(location.hash.slice(1)) || "lobby");

  function join(name: string) {
    sessionStorage.setItem("name", name);
    setMe(name);
  }

  if (!me) {
    return (
      <section className="card">
        <h1>Martinelli chat</h1>
        <p>Pick a name. Then open a second window, and pick another.</p>
        <Prompt name="name" placeholder="Your name" button="Join" maxLength={40} autoFocus onEnter={join} />
      </section>
    );
  }
  return (
    <>
      <Sidebar me={me} room={room} />
      <Boundary key={room}>
        <Conversation me={me} room={room} />
      </Boundary>
    </>
  );
}

createRoot(document.getElementById("root") ?? document.body).render(
  <StrictMode>
    <MartinelliProvider client={client}>
      <Boundary>
        <App />
      </Boundary>
    </MartinelliProvider>
  </StrictMode>,
);
