// The tab's half of WebRTC for the edge node. The node runs in a worker, where there is no RTCPeerConnection. So it uses a stand-in
// (offline/rtc.ts), which sends orders through a MessagePort. This code carries them out, and reports results and events.

import type { Order, Relay, Report } from "../offline/rtc.js";
import { onAbort } from "../retry.js";

/**
 * The limit of bytes that wait to be sent. The node has up to 2 MiB unconfirmed, so more piles up only if the other side confirms what
 * it has not read.
 */
const maxBufferedBytes = 8 << 20;

/** Runs one connection of WebRTC for a worker, which has none itself. The Vite plugin passes this to `offline`. */
export const relay: Relay = (port, iceServers, life) => {
  const tell = (report: Report) => port.postMessage(report);
  let connection: RTCPeerConnection | undefined;
  let channel: RTCDataChannel | undefined;
  /** The error that kept the browser from creating the connection. */
  let refusal: unknown;
  const end = () => {
    connection?.close();
    port.close();
  };
  const forget = onAbort(life, end);

  function open(label: string, options: RTCDataChannelInit): void {
    const made = (connection = new RTCPeerConnection({ iceServers }));
    made.onicecandidate = ({ candidate }) => tell({ type: "icecandidate", candidate: candidate && { candidate: candidate.candidate } });
    made.onconnectionstatechange = () => tell({ type: "connectionstatechange", state: made.connectionState });
    channel = made.createDataChannel(label, options);
    channel.binaryType = "arraybuffer";
    channel.onopen = () => tell({ type: "open" });
    channel.onclose = () => tell({ type: "close" });
    channel.onmessage = ({ data }) => tell({ type: "message", data });
  }

  async function call({ id, method, argument }: Order & { type: "call" }): Promise<void> {
    try {
      if (!connection) throw refusal;
      const methods: Record<typeof method, (argument: never) => Promise<void>> = connection;
      await methods[method](argument as never);
      tell({ type: "return", id, sdp: connection.localDescription?.sdp });
    } catch (error) {
      tell({ type: "return", id, error: String(error) });
    }
  }

  port.onmessage = ({ data: order }: MessageEvent<Order>) => {
    try {
      if (order.type === "open") open(order.label, order.options);
      else if (order.type === "call") void call(order);
      else if (order.type === "shut") channel?.close();
      else if (order.type === "end") {
        forget();
        end();
      } else if (channel && channel.bufferedAmount <= maxBufferedBytes) channel.send(order.data as never);
      else throw new RangeError("The other side does not read");
    } catch (error) {
      refusal ??= error;
      connection?.close(); // Nothing may follow a frame that was dropped.
      tell({ type: "close" });
    }
  };
};
