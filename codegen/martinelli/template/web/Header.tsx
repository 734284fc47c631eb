import { MartinelliError } from "@martinelli/client";
import type { User } from "@martinelli/client/login";
import { erase } from "@martinelli/client/offline";
import { useOfflineStatus } from "@martinelli/client/react";
import { type ReactNode, useRef } from "react";

import { Form } from "./parts.js";

type Props = { title: string; user: User; onDelete: () => Promise<void>; children: ReactNode };

/** Shows the connection and the account. The children say what the deletion of the account erases. */
export function Header({ title, user, onDelete, children }: Props) {
  const { state, pending } = useOfflineStatus();
  const dialog = useRef<HTMLDialogElement>(null);
  return (
    <header>
      <h1>{title}</h1>
      <small role="status" className={state}>
        {pending > 0 ? `${state}, ${pending} waiting` : state}
      </small>
      <button popoverTarget="account">{user.name || "Account"}</button>
      <div id="account" popover="auto">
        <button onClick={() => void user.signOut()}>Sign out</button>
        <button className="danger" onClick={() => dialog.current?.showModal()}>
          Delete account…
        </button>
      </div>
      <dialog ref={dialog} aria-label="Delete your account">
        <h2>Delete your account?</h2>
        <p>{children} This cannot be undone.</p>
        <Form onSubmit={() => deleteAccount(user, onDelete)}>
          <button type="button" onClick={() => dialog.current?.close()}>
            Keep it
          </button>
          <button className="primary danger">Delete account</button>
        </Form>
      </dialog>
    </header>
  );
}

const deleting = "deleting";

async function deleteAccount(user: User, request: () => Promise<void>) {
  sessionStorage.setItem(deleting, user.principal); // The page reloads as soon as the login ends.
  try {
    await request();
  } catch (error) {
    if (error instanceof MartinelliError && error.fate === "unknown") {
      await finishDeletion();
      throw new Error("The server's answer was lost. Reload the page. If you are still signed in, delete your account again.");
    }
    sessionStorage.removeItem(deleting);
    throw error;
  }
  await finishDeletion();
  await user.signOut();
}

/** Erases this browser's copy of an account that is being deleted. Call it before the login too. */
export async function finishDeletion() {
  const user = sessionStorage.getItem(deleting);
  if (user) await erase({ user });
  sessionStorage.removeItem(deleting);
}
