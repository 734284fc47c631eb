// A window of WebKitGTK without WebDriver, whose session would end with the storage process. browser.py runs the scripts that it reads.
import { createInterface } from "node:readline";

import { browserProgram, Display, persistent, withStorageApi } from "./display.js";
import { outcomeOf, valueOf } from "./driver.js";

const prefix = "outcome ";

export class PlainWindow {
  readonly #display: Display;
  readonly #lines: AsyncIterator<string, undefined>;

  constructor(url: string) {
    this.#display = new Display(browserProgram, persistent, withStorageApi, `--url=${url}`);
    this.#lines = createInterface(this.#display.child.stdout)[Symbol.asyncIterator]();
  }

  /** One script runs at a time, after the page has loaded. */
  async evaluate<A extends unknown[], T>(script: (...args: A) => T, ...args: A): Promise<Awaited<T>> {
    this.#display.child.stdin.write(`${JSON.stringify(`return ${outcomeOf(script, args)}`)}\n`);
    for (;;) {
      const { value: line } = await this.#lines.next();
      if (line === undefined) throw new Error("The browser has ended");
      if (line.startsWith(prefix)) return valueOf(line.slice(prefix.length)) as Awaited<T>;
    }
  }

  /** Kills the process that has the databases and the connections, as iOS does while a page is in the background. */
  killStorageProcess(): void {
    this.#display.kill("WebKitNetwork");
  }

  close(): Promise<void> {
    return this.#display.close();
  }
}
