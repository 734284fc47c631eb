// These components know nothing of the list, so keep them for your own pages.
import { MartinelliError } from "@martinelli/client";
import type { FileRef } from "@martinelli/client/files";
import { useFile, useRefusedUploads } from "@martinelli/client/files/react";
import { Refusals } from "@martinelli/client/offline";
import { useLiveResult, useOffline, useOfflineStatus } from "@martinelli/client/react";
import { Component, type ReactNode, type SyntheticEvent, useEffect, useRef, useState } from "react";

function messageOf(error: unknown) {
  if (!(error instanceof MartinelliError)) return error instanceof Error ? error.message : String(error);
  if (error.code === "Timeout" && error.fate === "not-run") return "The server is not available, so nothing has changed. Try again later.";

  // If no rule has given a reason, the server's text is meant for you, and not for your users.
  const isPlainDenial = error.reason ? error.reason.startsWith("no rule allows") : error.code === "Denied";
  return isPlainDenial ? "You do not have permission." : (error.reason ?? error.message);
}

export function Failure({ name, error, onRetry }: { name: string; error: unknown; onRetry: () => void }) {
  return (
    <section className="empty" role="alert">
      <h2>{name} cannot be shown</h2>
      <p>{messageOf(error)}</p>
      <button onClick={onRetry}>Try again</button>
    </section>
  );
}

/** Shows an error in place of its children. A hook throws one if a rule refuses its read. */
export class Boundary extends Component<{ name: string; children: ReactNode }, { error: unknown }> {
  override state: { error: unknown } = { error: undefined };
  static getDerivedStateFromError = (error: unknown) => ({ error });
  override render() {
    if (this.state.error === undefined) return this.props.children;
    return <Failure name={this.props.name} error={this.state.error} onRetry={() => this.setState({ error: undefined })} />;
  }
}

type FormProps = { onSubmit: (fields: FormData, signal: AbortSignal) => unknown; onClose?: () => void; children: ReactNode };

/**
 * Clears its fields after a success. After an error it keeps them, and shows why.
 *
 * A button of the type "reset" cancels it, and aborts the signal. Pass that signal to your calls, which would otherwise go on waiting
 * for a connection. `onClose` is called after a success or a cancellation.
 */
export function Form({ onSubmit, onClose, children }: FormProps) {
  const [{ isBusy, problem }, setState] = useState({ isBusy: false, problem: "" });
  const submission = useRef<AbortController>(undefined);

  async function submit(event: SyntheticEvent<HTMLFormElement>) {
    event.preventDefault();
    if (isBusy) return;
    const form = event.currentTarget;
    submission.current = new AbortController();
    const { signal } = submission.current;
    setState({ isBusy: true, problem: "" });

    try {
      await onSubmit(new FormData(form), signal);
    } catch (error) {
      if (!signal.aborted) setState({ isBusy: false, problem: messageOf(error) });
      else if (error instanceof MartinelliError && error.fate === "unknown") report(tooLate);
      return;
    }

    if (signal.aborted) return;
    submission.current = undefined;
    form.reset();
  }

  function reset() {
    submission.current?.abort();
    setState({ isBusy: false, problem: "" });
    onClose?.();
  }

  return (
    <form aria-busy={isBusy} onSubmit={(event) => void submit(event)} onReset={reset}>
      {children}
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}

const tooLate = "It was too late to cancel. The request had been sent, and may take effect.";

/** Shows an error among the notices. Use it as `.catch(report)`. */
export function report(error: unknown) {
  dispatchEvent(new ErrorEvent("problem", { error }));
}

/** Shows reported errors, and the offline changes and photos that the server has refused later. */
export function Notices() {
  const offline = useOffline();
  const { storageError } = useOfflineStatus();
  const [problem, setProblem] = useState("");
  useEffect(() => {
    const show = (event: Event) => setProblem(messageOf((event as ErrorEvent).error));
    addEventListener("problem", show);
    return () => removeEventListener("problem", show);
  }, []);
  return (
    <aside aria-live="assertive">
      {storageError && <p>{storageError.message}</p>}
      {problem && (
        <p>
          <span>{problem}</span> <button onClick={() => setProblem("")}>Dismiss</button>
        </p>
      )}
      {useLiveResult(Refusals).value?.map((refusal) => (
        <p key={refusal.id}>
          <span>A change was not saved. {messageOf(refusal.error)}</span>
          <button onClick={() => void offline.dismiss(refusal).catch(report)}>Dismiss</button>
        </p>
      ))}
      {useRefusedUploads().map((upload) => (
        <p key={upload.id}>
          <span>A photo was not saved. {messageOf(upload.error)}</span>
          <button onClick={() => download(upload.blob)}>Download</button>
          <button onClick={() => void upload.dismiss().catch(report)}>Dismiss</button>
        </p>
      ))}
    </aside>
  );
}

function download(blob: Blob) {
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), { href, download: "photo" }).click();
  URL.revokeObjectURL(href);
}

/** Shows a photo, or its children if there is none. Its row may arrive before it does. */
export function Photo({ file, alt, children }: { file: FileRef; alt: string; children?: ReactNode }) {
  const { url, state } = useFile(file);
  if (url) return <img className={`photo ${state}`} src={url} alt={alt} />;
  return (state === "missing" && children) || <small className="photo">{state}</small>;
}

export function PhotoButton({ onChoose }: { onChoose: (photo: File) => Promise<void> }) {
  function choose(input: HTMLInputElement) {
    if (input.files?.[0]) onChoose(input.files[0]).catch(report);
    input.value = "";
  }
  return (
    <label className="button">
      Add photo <input type="file" accept="image/*" onChange={(event) => choose(event.target)} />
    </label>
  );
}
