// The part of the Vite plugin (index.ts) for `martinelli dev`. That command watches the Go files and builds the server. It writes the
// result of each build into a status file, which Follower watches. After a good build, Follower compiles the "node" (the edge node in
// WebAssembly) again if it must, and reloads the open pages. After a bad one it shows the problem in them.

import { readFileSync, watch } from "node:fs";
import path from "node:path";

/** The contents of the status file that codegen/martinelli writes. */
export interface Status {
  /** Counts the builds whose server has started. */
  build: number;
  /** Changes when the node must be built again. */
  shared: string;
  /** Whether the files have changed since that build. */
  edited?: boolean;
  /** Why the latest change does not run, or "". */
  problem: string;
}

/** The pages that are open, and the terminal. */
export interface Viewers {
  reload(): void;
  show(problem: string): void;
  log(line: string): void;
}

/** Keeps the node and the pages in step with the server. */
export class Follower {
  readonly #compile: (slot: number) => Promise<string>;
  readonly #viewers: Viewers;
  #status: Status = { build: 0, shared: "", problem: "" };
  /** The last good node. */
  #node: { shared: string | undefined; slot: number; dir: string } | undefined;
  #nodeProblem = "";
  /** One compilation at a time. */
  #work = Promise.resolve();
  #stopped = false;
  #hasNode: (() => void) | undefined;
  readonly #firstNode = new Promise<void>((resolve) => (this.#hasNode = resolve));

  /**
   * `compile` builds a node, and returns its directory. `slot` chooses one of two directories, so that a failure leaves the last good
   * node as it is.
   */
  constructor(compile: (slot: number) => Promise<string>, viewers: Viewers) {
    this.#compile = compile;
    this.#viewers = viewers;
  }

  /** Follows the file until the returned function is called. */
  follow(file: string): () => void {
    const read = () => void this.update(JSON.parse(readFileSync(file, "utf8")) as Status);
    const watcher = watch(path.dirname(file), (_, name) => name === path.basename(file) && read());
    read();
    return () => {
      this.#stopped = true;
      watcher.close();
    };
  }

  /** Resolves when the pages know of that status. */
  update(status: Status): Promise<void> {
    const last = this.#status;
    this.#status = status;
    if (status.build !== last.build) this.#work = this.#work.then(() => this.#reload());
    else if (status.problem !== last.problem) this.showProblem();
    return this.#work;
  }

  /** Shows the problem, if there is one. A page that has loaded needs it again. */
  showProblem(): void {
    const problem = this.#status.problem || this.#nodeProblem;
    if (problem) this.#viewers.show(problem);
  }

  /** Returns the directory of the node that fits the server. */
  async node(): Promise<string> {
    await this.#firstNode;
    await this.#work;
    return this.#node?.dir ?? "";
  }

  async #reload(): Promise<void> {
    if (this.#stopped) return;
    const { build, shared } = this.#status;
    this.#nodeProblem = "";
    if (shared !== this.#node?.shared) {
      const slot = this.#node?.slot === 0 ? 1 : 0;
      this.#viewers.log("building the offline node. The page waits for it");
      try {
        const dir = await this.#compile(slot);
        // The compiler may have read a later edit, which the user can still undo.
        const isCertain = build === this.#status.build && !this.#status.edited;
        this.#node = { shared: isCertain ? shared : undefined, slot, dir };
        this.#hasNode?.();
        // Scripts wait for this text, so it must not change.
        this.#viewers.log("the offline node is ready");
      } catch (error) {
        this.#nodeProblem = (error as Error).message;
        this.#viewers.log(this.#nodeProblem);
      }
    }
    this.#viewers.reload();
  }
}
