// The state of a form whose submission can be cancelled. Applications import it from react.ts.

import { type SyntheticEvent, useRef, useState } from "react";

import { MartinelliError, messageOf } from "./errors.js";
import { report } from "./problems.js";

/** What {@link useSubmission} calls. */
export interface SubmissionOptions {
  /** Does the form's work. Pass the signal to your calls, which would otherwise go on waiting for a connection after a cancellation. */
  readonly onSubmit: (fields: FormData, signal: AbortSignal) => unknown;
  /** It is called after a success or a cancellation. */
  readonly onClose?: (() => void) | undefined;
  /** It is called if a cancelled request had been sent, and may take effect. The default passes an English sentence to {@link report}. */
  readonly onTooLate?: (() => void) | undefined;
}

/** What {@link useSubmission} returns. */
export interface Submission {
  /** True while `onSubmit` runs. Further submissions are ignored meanwhile. */
  readonly isBusy: boolean;
  /** Why the last submission failed, as {@link messageOf} words it. Otherwise it is empty. */
  readonly problem: string;
  /** The form's `onSubmit`. */
  readonly submit: (event: SyntheticEvent<HTMLFormElement>) => void;
  /** The form's `onReset`. */
  readonly reset: () => void;
}

const idle = { isBusy: false, problem: "" };

function reportTooLate(): void {
  report("It was too late to cancel. The request had been sent, and may take effect.");
}

/**
 * Returns the handlers and the state of a `<form>`. A success resets the form, and an error keeps its fields.
 * Resetting the form, as a button of the type "reset" does, cancels the submission and aborts its signal. Unmounting it does not.
 */
export function useSubmission({ onSubmit, onClose, onTooLate = reportTooLate }: SubmissionOptions): Submission {
  const [{ isBusy, problem }, setState] = useState(idle);
  const running = useRef<AbortController>(undefined);

  async function run(form: HTMLFormElement): Promise<void> {
    running.current = new AbortController();
    const { signal } = running.current;
    setState({ isBusy: true, problem: "" });

    try {
      await onSubmit(new FormData(form), signal);
    } catch (error) {
      if (!signal.aborted) setState({ isBusy: false, problem: messageOf(error) });
      else if (error instanceof MartinelliError && error.fate === "unknown") onTooLate();
      return;
    }

    if (signal.aborted) return;
    running.current = undefined;
    form.reset();
  }

  function submit(event: SyntheticEvent<HTMLFormElement>): void {
    event.preventDefault();
    if (!isBusy) void run(event.currentTarget);
  }

  function reset(): void {
    running.current?.abort();
    setState(idle);
    onClose?.();
  }

  return { isBusy, problem, submit, reset };
}
