// The sign-in of staff. Package cluster/silo/internal/staff serves the page with a mark, and checks the token of each request.

import "./staff.css";
import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type * as Login from "../../web/src/login";
import { authenticateWith, type Failure, failureOf, isForStaff, send, usePoll } from "./api";
import { Empty, Loaded, Problem } from "./parts";

interface Session {
  name: string;
  mayChange: boolean;
}

/** How often the page asks whether the person still has access, in milliseconds. */
const checkEvery = 2000;
/** How long a downloaded file stays in memory, so that the browser can save it. */
const keepDownload = 60_000;

const SignedIn = createContext<{ name: string; user: Login.User } | undefined>(undefined);

/** Only staff need the code of the login, so it is a file of its own. */
async function signIn(): Promise<Login.User> {
  const login = (await import(new URL("login.js", location.href).href)) as typeof Login;
  const user = await login.signIn({ url: "login/", redirectUri: "./" });
  authenticateWith(user.token);
  return user;
}

/** Shows its children while the person has access. On a page that is not for staff, it always shows them. */
export function Staff({ children }: { children: ComponentChildren }) {
  const [user, setUser] = useState<Login.User>();
  const [error, setError] = useState<Failure>();
  useEffect(() => {
    if (isForStaff) signIn().then(setUser, (error: unknown) => setError(failureOf(error)));
  }, []);

  if (!isForStaff) return <>{children}</>;
  if (user) return <WithAccess user={user}>{children}</WithAccess>;
  if (!error) return <Empty>Signing in…</Empty>;
  return (
    <Closed title="Signing in has failed" error={error}>
      <button class="primary" onClick={() => location.reload()}>
        Try again
      </button>
    </Closed>
  );
}

/** A refusal removes the views, with all data that they have loaded. So does a change of what the person may do. */
function WithAccess({ user, children }: { user: Login.User; children: ComponentChildren }) {
  const session = usePoll<Session>("session", checkEvery);
  const { data, error } = session;

  if (error?.status === 401 || error?.status === 403) {
    return (
      <Closed title="You have no access" error={error}>
        <button class="primary" onClick={() => void user.signOut()}>
          Sign in again
        </button>
      </Closed>
    );
  }
  if (!data) {
    return (
      <main>
        <Loaded from={session}>{() => null}</Loaded>
      </main>
    );
  }
  return (
    <SignedIn.Provider key={data.mayChange ? "editor" : "reader"} value={{ name: data.name, user }}>
      <Downloads />
      {children}
    </SignedIn.Provider>
  );
}

function Closed({ title, error, children }: { title: string; error: Failure; children: ComponentChildren }) {
  return (
    <main class="card closed">
      <h1>{title}</h1>
      <Problem error={error} />
      {children}
    </main>
  );
}

/** Shows who has signed in, if anybody has. */
export function Account() {
  const signedIn = useContext(SignedIn);
  return signedIn ? (
    <span class="account">
      <span class="dim">{signedIn.name}</span>
      <button onClick={() => void signedIn.user.signOut()}>Sign out</button>
    </span>
  ) : null;
}

/** A link cannot send a token. So this turns each click on a link to the dashboard's API into a download. */
function Downloads() {
  const [error, setError] = useState<Failure>();
  useEffect(() => {
    const onClick = (event: MouseEvent) => {
      setError(undefined);
      const link = event.target instanceof Element && event.target.closest<HTMLAnchorElement>('a[href^="api/"]');
      if (!link) return;

      event.preventDefault();
      download(new URL(link.href)).catch((error: unknown) => setError(failureOf(error)));
    };
    document.addEventListener("click", onClick);
    return () => document.removeEventListener("click", onClick);
  }, []);
  return <Problem error={error} />;
}

async function download(address: URL): Promise<void> {
  const response = await send(address.href);

  // A blob has this page's origin. If it kept its own media type, an uploaded HTML or SVG file would run as a page of that origin.
  const blob = new Blob([await response.blob()], { type: "application/octet-stream" });
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = fileNameOf(response) ?? address.searchParams.get("key") ?? "download";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), keepDownload);
}

function fileNameOf(response: Response): string | undefined {
  const disposition = response.headers.get("Content-Disposition") ?? "";
  const encoded = /filename\*=utf-8''([^;]+)/i.exec(disposition)?.[1];
  if (encoded) return decodeURIComponent(encoded);

  const [, quoted, plain] = /filename=(?:"([^"]*)"|([^;]+))/.exec(disposition) ?? [];
  return quoted ?? plain;
}
