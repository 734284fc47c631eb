// WebRTC for the edge node, which runs in a worker. Workers have no RTCPeerConnection. So worker.ts installs StandIn under that name,
// and the worker's tab runs the real connection (friends/relay.ts). The two exchange Orders and Reports through a MessagePort. The
// stand-in has only what the Go package cluster/edge/internal/peer uses.

type Method = "setLocalDescription" | "setRemoteDescription" | "addIceCandidate";

/** What a stand-in asks of its tab. "shut" closes the data channel, and "end" the connection. */
export type Order =
  | { type: "open"; label: string; options: RTCDataChannelInit }
  | { type: "call"; id: number; method: Method; argument: unknown }
  | { type: "send"; data: string | Uint8Array }
  | { type: "shut" }
  | { type: "end" };

/** The result of a call, or an event. */
export type Report =
  | { type: "return"; id: number; sdp?: string | undefined; error?: string }
  | { type: "icecandidate"; candidate: { candidate: string } | null }
  | { type: "connectionstatechange"; state: string }
  | { type: "open" | "close" | "message"; data?: unknown };

/** Serves the port of one stand-in, at most until `life` aborts. */
export type Relay = (port: MessagePort, iceServers: RTCIceServer[], life: AbortSignal) => void;

/** Stands in for an RTCPeerConnection with one data channel. */
export class StandIn extends EventTarget {
  readonly #tell: (order: Order) => void;
  readonly #channel = new EventTarget();
  readonly #calls = new Map<number, (error?: string) => void>();
  #lastCall = 0;
  connectionState = "new";
  readonly localDescription = { sdp: "" };

  /** `connect` passes a port to the tab. */
  constructor(connect: (port: MessagePort) => void) {
    super();
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = ({ data }: MessageEvent<Report>) => this.#receive(data);
    this.#tell = (order) => port1.postMessage(order);
    connect(port2);
  }

  createDataChannel(label: string, options: RTCDataChannelInit) {
    this.#tell({ type: "open", label, options });
    return Object.assign(this.#channel, {
      bufferedAmount: 0, // The node limits its unconfirmed frames itself.
      send: (data: string | Uint8Array) => this.#tell({ type: "send", data }),
      close: () => this.#tell({ type: "shut" }),
    });
  }

  readonly setLocalDescription = () => this.#call("setLocalDescription");
  readonly setRemoteDescription = (description: object) => this.#call("setRemoteDescription", description);
  readonly addIceCandidate = (candidate: object) => this.#call("addIceCandidate", candidate);

  close(): void {
    this.#tell({ type: "end" });
    for (const settle of this.#calls.values()) settle("The connection is closed");
  }

  #call(method: Method, argument?: object): Promise<void> {
    const id = ++this.#lastCall;
    this.#tell({ type: "call", id, method, argument });
    return new Promise((resolve, reject) => this.#calls.set(id, (error) => (error ? reject(new Error(error)) : resolve())));
  }

  #receive(report: Report): void {
    if (report.type === "return") {
      if (report.sdp) this.localDescription.sdp = report.sdp;
      this.#calls.get(report.id)?.(report.error);
      this.#calls.delete(report.id);
      return;
    }
    if (report.type === "connectionstatechange") this.connectionState = report.state;
    const { type, ...fields } = report;
    const target = type === "icecandidate" || type === "connectionstatechange" ? this : this.#channel;
    target.dispatchEvent(Object.assign(new Event(type), fields));
  }
}
