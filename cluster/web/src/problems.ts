// Brings errors to the place in a React page that shows them. The page supplies the markup. Applications import these from react.ts.

import { Component, type ReactNode, useCallback, useEffect, useState } from "react";

import { messageOf } from "./errors.js";

/** The properties of an {@link ErrorBoundary}. */
export interface ErrorBoundaryProps {
  /** Returns what to show instead of the children. `retry` renders the children again. */
  readonly fallback: (error: unknown, retry: () => void) => ReactNode;
  readonly children?: ReactNode;
}

/** Shows a fallback when one of its children throws. A hook throws if a rule refuses its read. */
export class ErrorBoundary extends Component<ErrorBoundaryProps, { hasFailed: boolean; error: unknown }> {
  override state = { hasFailed: false, error: undefined as unknown };

  static getDerivedStateFromError(error: unknown): { hasFailed: boolean; error: unknown } {
    return { hasFailed: true, error };
  }

  override render(): ReactNode {
    if (!this.state.hasFailed) return this.props.children;
    return this.props.fallback(this.state.error, () => this.setState({ hasFailed: false, error: undefined }));
  }
}

const listeners = /* @__PURE__ */ new Set<(problem: string) => void>();

/** Passes an error or a sentence to each mounted {@link useLastReport}, or else to the console. Use it as `.catch(report)`. */
export function report(error: unknown): void {
  if (listeners.size === 0) console.error(error);
  for (const listener of listeners) listener(messageOf(error));
}

/** Returns the last error given to {@link report}, as {@link messageOf} words it. It is empty at first, and after `dismiss`. */
export function useLastReport(): [problem: string, dismiss: () => void] {
  const [problem, setProblem] = useState("");
  useEffect(() => {
    listeners.add(setProblem);
    return () => void listeners.delete(setProblem);
  }, []);

  const dismiss = useCallback(() => setProblem(""), []);
  return [problem, dismiss];
}
