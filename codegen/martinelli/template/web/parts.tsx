// These components know nothing of the list, so keep them for your own pages.
import { messageOf } from "@martinelli/client";
import { exportBlob, type FileRef } from "@martinelli/client/files";
import { useFile, useRefusedUploads } from "@martinelli/client/files/react";
import { Refusals } from "@martinelli/client/offline";
import { ErrorBoundary, report, useLastReport, useLiveResult, useOffline, useOfflineStatus, useSubmission } from "@martinelli/client/react";
import type { ReactNode } from "react";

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
export function Boundary({ name, children }: { name: string; children: ReactNode }) {
  return <ErrorBoundary fallback={(error, retry) => <Failure name={name} error={error} onRetry={retry} />}>{children}</ErrorBoundary>;
}

type FormProps = { onSubmit: (fields: FormData, signal: AbortSignal) => unknown; onClose?: () => void; children: ReactNode };

/**
 * Clears its fields after a success. After an error it keeps them, and shows why.
 *
 * A button of the type "reset" cancels it, and aborts the signal. Pass that signal to your calls, which would otherwise go on waiting
 * for a connection. `onClose` is called after a success or a cancellation.
 */
export function Form({ onSubmit, onClose, children }: FormProps) {
  const { isBusy, problem, submit, reset } = useSubmission({ onSubmit, onClose });
  return (
    <form aria-busy={isBusy} onSubmit={submit} onReset={reset}>
      {children}
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}

/** Shows the errors given to `report`, and the offline changes and photos that the server has refused later. */
export function Notices() {
  const offline = useOffline();
  const { storageError } = useOfflineStatus();
  const [problem, dismiss] = useLastReport();
  return (
    <aside aria-live="assertive">
      {storageError && <p>{storageError.message}</p>}
      {problem && (
        <p>
          <span>{problem}</span> <button onClick={dismiss}>Dismiss</button>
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
          <button onClick={() => exportBlob(upload.blob, "photo")}>Download</button>
          <button onClick={() => void upload.dismiss().catch(report)}>Dismiss</button>
        </p>
      ))}
    </aside>
  );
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
