// The parts that all views share.

import type { ComponentChildren } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Failure, failureOf, isForStaff, type Polled } from "./api";

interface Parent {
  children?: ComponentChildren;
}

export const Empty = ({ children }: Parent) => <p class="empty">{children}</p>;

export const Problem = ({ error }: { error: Error | undefined }) =>
  error ? (
    <p class="notice critical" role="alert">
      {error.message}
    </p>
  ) : null;

/** Stands in for a view whose setting is off. */
export function Off({ setting, children }: Parent & { setting: "Values" | "Requests" | "Changes" }) {
  if (isForStaff && setting === "Changes") return <Empty>{children} Ask an administrator to add you to the dashboard's editors.</Empty>;
  return (
    <Empty>
      {children} Set <code>Config.Live.{setting}</code> or <code>LIVE_{setting.toUpperCase()}=true</code> to turn this on.
    </Empty>
  );
}

/** Shows that something loads, its error, or its data. */
export function Loaded<T>({ from, children }: { from: Polled<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      {from.error && (
        <p class="notice critical" role="alert">
          {from.error.message} <button onClick={from.reload}>Try again</button>
        </p>
      )}
      {from.data !== undefined ? children(from.data) : !from.error && <Empty>Loading…</Empty>}
    </>
  );
}

/** The head has a text or a th element for each column. The children are tr elements, and empty shows if there are none. */
export function Table({ head, empty, children }: { head: ComponentChildren[]; empty: ComponentChildren; children: ComponentChildren[] }) {
  return (
    <div class="table" tabIndex={0}>
      <table>
        <thead>
          <tr>{head.map((title) => (typeof title === "string" ? <th scope="col">{title}</th> : title))}</tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
      {children.length === 0 && <Empty>{empty}</Empty>}
    </div>
  );
}

/** Links to the first and the next page. Each is undefined if there is no such other page. */
export function Pager({ first, next, children }: Parent & { first: string | undefined; next: string | undefined }) {
  return (
    <nav class="bar pager" aria-label="Pages">
      <span class="dim grow">{children}</span>
      {first !== undefined && (
        <a class="button" href={first}>
          First page
        </a>
      )}
      {next !== undefined && (
        <a class="button" rel="next" href={next}>
          Next page
        </a>
      )}
    </nav>
  );
}

/** Links, of which one is the current view. */
export function Tabs({ label, tabs }: { label: string; tabs: { title: string; href: string; isCurrent: boolean }[] }) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.href} href={tab.href} aria-current={tab.isCurrent ? "page" : undefined}>
          {tab.title}
        </a>
      ))}
    </nav>
  );
}

const typingPause = 250;

/** An input that reports its text when the user pauses. */
export function Search({ label, value, onSearch }: { label: string; value: string; onSearch: (text: string) => void }) {
  const [typed, setTyped] = useState<string>();
  const report = useRef(onSearch);
  report.current = onSearch;
  useEffect(() => {
    if (typed === value) setTyped(undefined);
    if (typed === value || typed === undefined) return;
    const timer = setTimeout(() => report.current(typed), typingPause);
    return () => clearTimeout(timer);
  }, [typed, value]);
  return (
    <input type="search" aria-label={label} placeholder={label} value={typed ?? value} onInput={(e) => setTyped(e.currentTarget.value)} />
  );
}

export const Code = ({ value }: { value: unknown }) => <pre tabIndex={0}>{JSON.stringify(value, null, 2)}</pre>;

export const KeyText = ({ text }: { text: string }) => (text === "" ? <i>(the empty key)</i> : <>{text}</>);

interface DialogProps extends Parent {
  title: string;
  /** The text of the button that runs onSubmit. Without it, the dialog can only be closed. */
  action?: string | undefined;
  isDangerous?: boolean;
  /** The dialog closes when this succeeds, and otherwise shows the error. */
  onSubmit?: () => Promise<unknown>;
  onClose: () => void;
}

/** A modal dialog for a form or a confirmation. It is open while it is rendered. */
export function Dialog({ title, action, isDangerous, onSubmit, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Failure>();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = async () => {
    setBusy(true);
    setError(undefined);
    try {
      await onSubmit?.();
      dialog.current?.close();
    } catch (error) {
      setError(failureOf(error));
    }
    setBusy(false);
  };
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
      <form
        onSubmit={(e) => {
          e.preventDefault();
          if (!isBusy) void submit();
        }}
      >
        <h2 id={id}>{title}</h2>
        <div class="contents">{children}</div>
        <Problem error={error} />
        <footer class="bar">
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
          {action && (
            <button type="submit" class={isDangerous ? "primary danger" : "primary"} aria-disabled={isBusy}>
              {action}
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}
