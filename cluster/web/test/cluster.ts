import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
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

/** Returns an address for a server. As in actor/porttest, whoever listens on the first of ten ports has them all. */
export async function reserve(): Promise<string> {
  for (;;) {
    const guard = 10_000 + 10 * Math.floor(Math.random() * 1000);
    try {
      await once(createServer().listen(guard, "127.0.0.1").unref(), "listening");
      return `127.0.0.1:${guard + 1}`;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    }
  }
}

/** Starts three silos that bootstrap a cluster together. */
export async function startCluster(...flags: string[]): Promise<[Silo, Silo, Silo]> {
  const all = await Promise.all([reserve(), reserve(), reserve()]);
  const start = (address: string) => startSilo("-listen", address, "-join", all.join(), ...flags);
  return Promise.all([start(all[0]), start(all[1]), start(all[2])]);
}

export async function startSilo(...flags: string[]): Promise<Silo> {
  if (!flags.includes("-listen")) flags.push("-listen", await reserve());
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
