import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

/** A process of integration/internal/web/server, which `make test-web` builds. */
export interface Silo {
  /** The address of its API. */
  url: string;
  /** The address that other silos join. */
  address: string;
  kill(): Promise<void>;
}

export async function startSilo(...flags: string[]): Promise<Silo> {
  const child = spawn("../../bin/web-server", ["-stdin", ...flags]);
  const ended = once(child, "close");
  let log = "";
  child.stderr.on("data", (text: Buffer) => (log += text.toString()));
  const kill = async () => {
    child.kill("SIGKILL");
    await ended;
  };
  let site: string | undefined;
  for await (const line of createInterface(child.stdout)) {
    if (site) return { url: `${site}/api`, address: line, kill };
    site = line;
  }
  await ended;
  throw new Error(`The silo did not start:\n${log}`);
}

/** Repeats assertions until they hold. */
export async function eventually(check: () => unknown): Promise<void> {
  const end = Date.now() + 60_000;
  for (;;) {
    try {
      await check();
      return;
    } catch (error) {
      if (Date.now() > end) throw error;
      await setTimeout(20);
    }
  }
}
