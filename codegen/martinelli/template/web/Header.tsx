import { MartinelliError } from "@martinelli/client";
import { useRefusedUploads } from "@martinelli/client/files/react";
import type { User } from "@martinelli/client/login";
import { useConnection, useOfflineStatus } from "@martinelli/client/react";
import { type ReactNode, useEffect, useRef, useState } from "react";

import { Form } from "./parts.js";

/** Asks the server to delete the account. The signal aborts if the user decides to keep it. */
type OnDelete = (signal: AbortSignal) => Promise<void>;

/** Shows the connection and the account. The children say what the deletion of the account erases. */
export function Header({ title, user, onDelete, children }: { title: string; user: User; onDelete: OnDelete; children: ReactNode }) {
  const { state, pending, unsaved, refused } = useOfflineStatus();
  const unsent = pending + unsaved + refused + useRefusedUploads().length;
  const [question, setQuestion] = useState<"sign out" | "delete">();
  const close = () => setQuestion(undefined);

  // Signing out erases this browser's copy. Until that copy has loaded, nobody knows what waits in it.
  function signOut() {
    if (unsent > 0 || state === "loading" || state === "unavailable") setQuestion("sign out");
    else void user.signOut();
  }

  return (
    <header>
      <h1>{title}</h1>
      <small role="status" className={state}>
        {pending > 0 ? `${state}, ${pending} waiting` : state}
      </small>
      <button popoverTarget="account">{user.name || "Account"}</button>
      <div id="account" popover="auto">
        <button onClick={signOut}>Sign out</button>
        <button className="danger" onClick={() => setQuestion("delete")}>
          Delete account…
        </button>
      </div>
      {question === "sign out" && (
        <Dialog title="Sign out?" onClose={close}>
          <p>
            {unsent > 0 ? "Some of your changes have not reached the server." : "Some of your changes may be only in this browser."} Signing
            out deletes them.
          </p>
          <Form onSubmit={user.signOut} onClose={close}>
            <button type="reset">Stay signed in</button>
            <button className="primary danger">Sign out anyway</button>
          </Form>
        </Dialog>
      )}
      {question === "delete" && (
        <Dialog title="Delete your account?" onClose={close}>
          <p>{children} This cannot be undone.</p>
          <DeleteForm user={user} onDelete={onDelete} onClose={close} />
        </Dialog>
      )}
    </header>
  );
}

function DeleteForm({ user, onDelete, onClose }: { user: User; onDelete: OnDelete; onClose: () => void }) {
  const isOnline = useConnection().status === "online";
  const [isDeleting, setDeleting] = useState(false);

  async function deleteAccount(_: FormData, signal: AbortSignal) {
    setDeleting(true);
    try {
      await onDelete(signal);
    } catch (error) {
      setDeleting(false);
      if (signal.aborted || !(error instanceof MartinelliError) || error.fate !== "unknown") throw error;
      throw new Error("The server's answer was lost. Reload the page. If you are still signed in, delete your account again.", {
        cause: error,
      });
    }
    await user.signOut();
  }

  // With a connection the request is sent at once, and cannot be taken back.
  return (
    <Form onSubmit={deleteAccount} onClose={onClose}>
      {isDeleting && !isOnline && <p role="alert">Waiting for a connection…</p>}
      <button type="reset" disabled={isDeleting && isOnline}>
        Keep it
      </button>
      <button className="primary danger">Delete account</button>
    </Form>
  );
}

/** It is open while it is mounted. Escape cancels its form. */
function Dialog({ title, onClose, children }: { title: string; onClose: () => void; children: ReactNode }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);

  function cancel() {
    dialog.current?.querySelector("form")?.reset();
    onClose();
  }

  return (
    <dialog ref={dialog} aria-label={title} onClose={cancel}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}
