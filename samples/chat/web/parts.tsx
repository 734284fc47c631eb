import { MartinelliError, messageOf } from "@martinelli/client";
import { ErrorBoundary } from "@martinelli/client/react";
import { type ComponentProps, type ReactNode, useState } from "react";

export function explain(error: unknown): string {
  const isLost = error instanceof MartinelliError && error.fate === "unknown";
  return isLost ? "The answer was lost. Look whether it has worked before you try again." : messageOf(error);
}

export function Avatar({ name }: { name: string }) {
  const letters = Array.from(name);
  const hue = letters.reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0);
  return (
    <span className="avatar" style={{ background: `oklch(0.55 0.12 ${hue})` }} aria-hidden>
      {letters[0]}
    </span>
  );
}

/** A form with one line. It is emptied at once, and gets its text back if `onEnter` fails. */
export function Prompt({ button, onEnter, ...input }: ComponentProps<"input"> & { button: string; onEnter: (text: string) => unknown }) {
  const [text, setText] = useState("");
  const [problem, setProblem] = useState("");

  async function enter() {
    setText("");
    setProblem("");
    try {
      await onEnter(text.trim());
    } catch (error) {
      setText((since) => `${text} ${since}`.trim());
      setProblem(explain(error));
    }
  }

  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void enter();
      }}
    >
      <input {...input} aria-label={input.placeholder} autoComplete="off" value={text} onChange={(event) => setText(event.target.value)} />
      <button disabled={!text.trim()}>{button}</button>
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}

/** Shows the errors that hooks throw. */
export function Boundary({ children }: { children: ReactNode }) {
  const fallback = (error: unknown) => (
    <section className="card">
      <p role="alert">{explain(error)}</p>
      <a href="/">Back to the lobby</a>
    </section>
  );
  return <ErrorBoundary fallback={fallback}>{children}</ErrorBoundary>;
}
