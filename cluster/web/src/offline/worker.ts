// The script of the worker that each tab starts (line.ts). The workers of one user elect a "host", which opens the database (the
// "store"), runs the edge node (program.ts) and serves all tabs (host.ts). The host is whichever worker holds the Web Lock "office".
//
// Tabs may be of different builds of the application. Only workers of the build of the tab that was opened last ask for that lock,
// because that build knows the variables and fields of the others. A host of another build resigns at the next "hello".
//
// The browser releases a Web Lock when its holder ends, so locks also tell who is alive (locks.ts). A worker does this:
//
//  1. It downloads its program, and then holds a "candidate" lock for life. Its name has the fields of Candidate.
//  2. While the newest candidate is of another build, it waits for that candidate's lock, and so for its end.
//  3. It says "hello", so that a host of another build resigns, and waits for "office".
//  4. With "office" it checks the candidates again, opens the node, and holds a "host" lock, by which tabs notice its end.
//  5. When the Host is spent, by resigning or losing its database, the worker releases both and goes back to 2.
import { lostStorage } from "../storage-window.js";
import { Host } from "./host.js";
import { hold, lockName, onReleased } from "./locks.js";
import type { FromHost, FromWorker, Message, Settings, Stage, ToWorker } from "./messages.js";
import { download, type EdgeNode, problemOf, run, type TokenSource } from "./program.js";
import { StandIn } from "./rtc.js";
import { guardStorage } from "./storage.js";

/** A worker that has downloaded its program. It holds a lock whose name has its build, and the time when its tab was opened. */
interface Candidate {
  lock: string;
  build: string;
  opened: number;
}

/** How often a new host tries to open a store that the last host has not closed yet. Each attempt takes a second. */
const maxOpenAttempts = 30;

/** The node's requests for a token that the tab has not answered yet. */
const tokens = new Map<number, Parameters<TokenSource>[0]>();
let lastToken = 0;
let stage: Stage = "download";

function tell(message: FromWorker, ...transfer: Transferable[]): void {
  postMessage(message, { transfer });
}

/** Ends the worker, which releases its locks even if its tab is busy. */
function fail(error: unknown): void {
  tell({ type: "failed", stage, problem: problemOf(error) });
  close();
}

/** Ends the worker, because it can no longer reach IndexedDB. Its tab starts another. */
function failStorage(error: DOMException): void {
  stage = "storage";
  fail(error);
}

const askToken: TokenSource = (answer) => {
  tokens.set(++lastToken, answer);
  tell({ type: "token", id: lastToken });
};

async function newestCandidate(store: string): Promise<Candidate> {
  const prefix = lockName(store, "candidate");
  const { held = [] } = await navigator.locks.query();
  return (
    held
      // Workers that wait for a candidate to end take its lock in shared mode. They are not candidates.
      .flatMap(({ name, mode }) => (mode === "exclusive" && name?.startsWith(prefix) ? [name] : []))
      .sort()
      .map((lock) => ({ ...(JSON.parse(lock.slice(prefix.length)) as Omit<Candidate, "lock">), lock }))
      .reduce((a, b) => (a.opened > b.opened ? a : b))
  );
}

/** Serves the tabs until another build has the newest candidate, or the database is gone. */
async function serve({ store, build }: Settings, channel: BroadcastChannel, node: EdgeNode): Promise<void> {
  const id = crypto.randomUUID();
  const term = new AbortController();
  const post = (message: FromHost) => channel.postMessage({ ...message, host: id } satisfies Message);
  const host = new Host(node, post, (tab, act) => onReleased(lockName(store, "tab", tab), term.signal, act));
  await hold(lockName(store, "host", id), term.signal);
  const spent = new Promise<void>((resolve) => (host.onSpent = resolve));
  await host.start();
  const announce = async () => {
    const newest = await newestCandidate(store);
    if (newest.build === build) post({ type: "host", build, since: newest.opened, status: host.status });
    else host.resign();
  };
  channel.onmessage = ({ data }: MessageEvent<Message>) => {
    if (data.type === "hello") void announce();
    else if ((data.type === "ask" || data.type === "stop") && data.host === id) host.receive(data);
  };
  void announce();
  await spent;
  channel.onmessage = null;
  term.abort();
  await host.close();
}

/** Opens the node. It tries again while the last host still has the database open. */
async function openWhenFree(open: () => Promise<EdgeNode>): Promise<EdgeNode> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await open();
    } catch (error) {
      if (problemOf(error).name !== "InUse" || attempts === maxOpenAttempts) throw error;
    }
  }
}

/** Downloads the program, and then loops: it waits until this build is the newest, takes the lock "office", and serves as the host. */
async function competeForHost(settings: Settings): Promise<never> {
  const { store, build, opened } = settings;
  const program = await download(settings);
  stage = "open";
  await hold(lockName(store, "candidate", JSON.stringify({ opened, build, id: crypto.randomUUID() })));
  tell({ type: "loaded" });
  const channel = new BroadcastChannel(store);
  let running: ReturnType<typeof run> | undefined;
  for (;;) {
    const newest = await newestCandidate(store);
    if (newest.build !== build) {
      await navigator.locks.request(newest.lock, { mode: "shared" }, () => undefined);
      continue;
    }
    channel.postMessage({ type: "hello" } satisfies Message);
    await navigator.locks.request(lockName(store, "office"), async () => {
      if ((await newestCandidate(store)).build !== build) return;
      stage = "open";
      const open = await (running ??= run(program, () => fail("The node has crashed. The console says why")));
      const node = await openWhenFree(() => open(settings, askToken)).catch(async (error: unknown) => {
        if (await lostStorage()) stage = "storage";
        throw error;
      });
      stage = "run";
      await serve(settings, channel, guardStorage(node, store, failStorage));
    });
  }
}

onunhandledrejection = ({ reason }) => fail(reason);

onmessage = ({ data }: MessageEvent<ToWorker>) => {
  if (data.type === "start") {
    if (data.hasRelay)
      Object.assign(globalThis, { RTCPeerConnection: StandIn.bind(null, (port) => tell({ type: "connect", port }, port)) });
    competeForHost(data.settings).catch(fail);
  } else {
    tokens.get(data.id)?.(data.token, data.failure);
    tokens.delete(data.id);
  }
};
