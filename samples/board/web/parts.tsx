import { MartinelliError } from "@martinelli/client";
import { ErrorBoundary } from "@martinelli/client/react";
import { type ComponentProps, type ReactNode, useEffect, useRef, useState, useSyncExternalStore } from "react";
import { createPortal } from "react-dom";

import { switchUser } from "./session.js";

export function explain(error: unknown): string {
  const known = error instanceof MartinelliError ? error : undefined;
  if (known?.fate === "unknown") return "The answer was lost. Look whether it has worked before you try again.";
  if (known?.code === "Denied") return "The board does not allow that. Your role may have changed.";
  const text = known?.reason ?? (error instanceof Error ? error.message : String(error));
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Shows the error of a write that has no form of its own. */
export function report(error: unknown): void {
  dispatchEvent(new ErrorEvent("problem", { message: explain(error) }));
}

/** Shows what is reported while it is mounted. A dialog has its own, because it covers the page. */
export function Reported({ inDialog = false }) {
  const [problem, setProblem] = useState("");
  useEffect(() => {
    const show = (event: Event) => {
      if (inDialog || !document.querySelector("dialog")) setProblem((event as ErrorEvent).message);
    };
    addEventListener("problem", show);
    return () => removeEventListener("problem", show);
  }, [inDialog]);
  if (!problem) return null;
  return (
    <div className="problem" role="alert">
      <span>{problem}</span>
      <Cross label="Dismiss" onClick={() => setProblem("")} />
    </div>
  );
}

export function hueOf(name: string): number {
  return Array.from(name).reduce((sum, letter) => (sum * 31 + 47 * letter.charCodeAt(0)) % 359, 0);
}

export function tintOf(name: string) {
  return { background: `hsl(${hueOf(name)} 55% 32%)` };
}

export function Avatar({ name }: { name: string }) {
  return (
    <span className="avatar" role="img" title={name} aria-label={name} style={tintOf(name)}>
      {name[0]}
    </span>
  );
}

export function Cross({ label, className = "", ...button }: ComponentProps<"button"> & { label: string }) {
  return (
    <button {...button} className={`cross ${className}`} aria-label={label} title={label}>
      ×
    </button>
  );
}

export function secondsOf(date: Date): bigint {
  return BigInt(Math.floor(date.getTime() / 1000));
}

export function formatTime(seconds: bigint): string {
  return new Date(Number(seconds) * 1000).toLocaleString([], { month: "short", day: "numeric", hour: "numeric", minute: "2-digit" });
}

function onTick(tick: () => void) {
  const timer = setInterval(tick, 5000);
  return () => clearInterval(timer);
}

export function DueDate({ due }: { due: bigint }) {
  const isLate = useSyncExternalStore(onTick, () => due <= secondsOf(new Date()));
  return (
    <span className={isLate ? "badge late" : "badge"}>
      {isLate ? "Was due" : "Due"} {formatTime(due)}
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
      <input
        maxLength={200}
        {...input}
        aria-label={input.placeholder}
        autoComplete="off"
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
      <button disabled={!text.trim() || input.disabled}>{button}</button>
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}

/** An input that saves when the user leaves it or presses Enter. Escape drops the draft, and changes of others do not. */
export function Field({ value, onSave, ...input }: ComponentProps<"input"> & { value: string; onSave: (value: string) => Promise<void> }) {
  const [draft, setDraft] = useState<string>();
  function save({ validationMessage }: HTMLInputElement) {
    setDraft(undefined);
    if (draft === undefined || draft === value) return;
    if (validationMessage) report(`The change is not saved. ${validationMessage}`);
    else onSave(draft.trim()).catch(report);
  }
  return (
    <input
      {...input}
      value={draft ?? value}
      onChange={(event) => setDraft(event.target.value)}
      onBlur={(event) => save(event.currentTarget)}
      onKeyDown={(event) => {
        if (event.key === "Enter" && event.currentTarget.reportValidity()) save(event.currentTarget);
        if (event.key !== "Escape" || draft === undefined) return;
        event.preventDefault(); // A dialog stays open.
        setDraft(undefined);
      }}
    />
  );
}

export function TitleField(props: ComponentProps<typeof Field>) {
  return <Field className="heading" required pattern=".*\S.*" maxLength={200} {...props} />;
}

/** The browser keeps the focus inside, closes it on Escape, and gives the focus back. */
export function Dialog({
  label,
  heading,
  onClose,
  children,
}: {
  label: string;
  heading?: ReactNode;
  onClose: () => void;
  children: ReactNode;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  return createPortal(
    <dialog ref={dialog} aria-label={label} closedby="any" onClose={onClose}>
      <header>
        {heading ?? <h2>{label}</h2>}
        <Cross label="Close" className="close" onClick={() => dialog.current?.close()} />
      </header>
      <Reported inDialog />
      {children}
    </dialog>,
    document.body,
  );
}

/** Shows the errors that hooks throw. */
export function Boundary({ children }: { children: ReactNode }) {
  const fallback = (error: unknown) => (
    <section className="welcome">
      <p role="alert">{explain(error)}</p>
      <button onClick={() => location.reload()}>Try again</button>
      <button onClick={() => switchUser("")}>Sign in as somebody else</button>
    </section>
  );
  return <ErrorBoundary fallback={fallback}>{children}</ErrorBoundary>;
}
