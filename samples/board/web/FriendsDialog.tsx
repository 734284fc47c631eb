// Connects two members' browsers without the server. One calls `invite`, and gives the text to the other. That one calls
// `accept`, and gives a reply back, which the first accepts too. They then exchange the variables that Sync.tsx shares.

import { accept, Friends, invite, type Meeting } from "@martinelli/client/friends";
import { useLiveResult, useOffline } from "@martinelli/client/react";
import { useState } from "react";

import { Avatar, Dialog, Prompt, report } from "./parts.js";

/** A text that the user carries to the other browser. */
interface Letter {
  kind: "invitation" | "reply";
  text: string;
}

/** A button, and the dialog in which two browsers connect without a server. */
export function FriendsDialog() {
  const store = useOffline();
  const friends = useLiveResult(Friends).value ?? [];
  const [isOpen, setOpen] = useState(false);
  const [letter, setLetter] = useState<Letter>();
  const [isConnecting, setConnecting] = useState(false);

  async function show(kind: Letter["kind"], { text, connected }: Meeting) {
    setLetter({ kind, text });
    await connected.finally(() => setLetter((shown) => (shown?.text === text ? undefined : shown)));
  }

  async function begin() {
    // An unused invitation just expires, and `take` tells why a used one has failed.
    await show("invitation", await invite(store)).catch(() => undefined);
  }

  async function take(pasted: string) {
    const meeting = await accept(store, pasted);
    if (meeting.text) {
      show("reply", meeting).catch(report);
      return;
    }
    setConnecting(true);
    await meeting.connected.finally(() => setConnecting(false));
  }

  return (
    <>
      <button id="friends" onClick={() => setOpen(true)}>
        {friends.length === 0 ? "Meet a friend" : `Connected to ${friends.join(", ")}`}
      </button>
      {isOpen && (
        <Dialog label="Meet a friend" onClose={() => setOpen(false)}>
          <p>
            Two members in one network can work together without the server. One invites, and the other replies. The connection lasts until
            one of you reloads the page.
          </p>
          <ul className="members rows" aria-live="polite">
            {friends.map((name) => (
              <li key={name}>
                <Avatar name={name} />
                <strong>{name}</strong>
                <span className="badge good">Connected</span>
              </li>
            ))}
          </ul>
          <h3>{letter ? `Give this ${letter.kind} to your friend` : "Invite"}</h3>
          {letter ? (
            <Copyable key={letter.text} {...letter} />
          ) : (
            <button id="invite" onClick={() => void begin().catch(report)}>
              Make an invitation
            </button>
          )}
          <h3>{letter?.kind === "invitation" ? "Then paste the reply" : `Or accept ${letter ? "another" : "an"} invitation`}</h3>
          <Prompt
            name="meeting"
            placeholder="Paste your friend’s text"
            button={isConnecting ? "Connecting…" : "Connect"}
            maxLength={10_000}
            onEnter={take}
          />
        </Dialog>
      )}
    </>
  );
}

function Copyable({ kind, text }: Letter) {
  const [isCopied, setCopied] = useState(false);
  return (
    <div className="copyable">
      <textarea aria-label={`Your ${kind}`} rows={4} readOnly value={text} onFocus={(event) => event.target.select()} />
      <button autoFocus onClick={() => void navigator.clipboard.writeText(text).then(() => setCopied(true), report)}>
        {isCopied ? "Copied" : "Copy"}
      </button>
    </div>
  );
}
