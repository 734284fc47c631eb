// Runs a program of WebKitGTK on a virtual display, in a process group and a home directory of its own.
import { type ChildProcessByStdio, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import type { Readable, Writable } from "node:stream";

export const browserProgram = resolve("test/webkit/browser.py");
/** The argument by which that browser keeps its data in the home directory. Without it, windows are private. */
export const persistent = "--persistent";
export const withStorageApi = "--storage-api";

/** It ends its process group when descriptor 3 is closed. So nothing outlives a test that is killed. */
const launcher = `(read -r _ <&3; kill 0) & exec xvfb-run --auto-servernum "$@"`;

export class Display {
  readonly #home = mkdtempSync(`${tmpdir()}/martinelli-webkit-`);
  /** It leads the process group. Somebody must read its output. */
  readonly child: ChildProcessByStdio<Writable, Readable, null>;

  constructor(...command: string[]) {
    const env = { PATH: process.env.PATH, HOME: this.#home, TMPDIR: this.#home, LANG: "C.UTF-8", NO_AT_BRIDGE: "1" };
    const child = spawn("sh", ["-c", launcher, "sh", ...command], { env, detached: true, stdio: ["pipe", "pipe", "ignore", "pipe"] });
    this.child = child as typeof this.child;
  }

  /** Kills the process of this group whose name begins so. */
  kill(name: string): void {
    const lines = execFileSync("ps", ["-A", "-o", "pid=,pgid=,comm="], { encoding: "utf8" }).split("\n");
    const all = lines.map((line) => line.trim().split(/ +/));
    const [id] = all.find(([, group, command]) => Number(group) === this.child.pid && command?.startsWith(name)) ?? [];
    if (!id) throw new Error(`The browser has no process ${name}`);
    process.kill(Number(id), "SIGKILL");
  }

  async close(): Promise<void> {
    const isRunning = this.child.exitCode === null && this.child.signalCode === null;
    this.child.stdio[3]?.destroy();
    if (isRunning) await once(this.child, "exit");
    await rm(this.#home, { recursive: true, force: true, maxRetries: 10 });
  }
}
