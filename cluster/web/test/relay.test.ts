// A stand-in and its relay, over a connection that the test plays. The test of samples/board has the real one.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";

import { relay } from "../src/friends/index.js";
import { StandIn } from "../src/offline/rtc.js";

function connect(t: TestContext, refusal?: Error) {
  const real = { isClosed: false, bufferedAmount: 0, sent: [] as unknown[], send: (data: unknown) => real.sent.push(data) };
  class RTCPeerConnection {
    localDescription = { sdp: "v=0" };
    constructor() {
      if (refusal) throw refusal;
    }
    createDataChannel = () => real;
    setLocalDescription = () => Promise.resolve();
    setRemoteDescription = () => Promise.reject(new Error("no offer"));
    close = () => (real.isClosed = true);
  }
  Object.assign(globalThis, { RTCPeerConnection });
  const worker = new AbortController();
  t.after(() => worker.abort());
  const connection = new StandIn((port) => relay(port, [], worker.signal));
  return { real, worker, connection, channel: connection.createDataChannel("", {}) };
}

test("a connection passes frames and results on, and ends with its worker", async (t) => {
  const { real, worker, connection, channel } = connect(t);
  const frames = [Uint8Array.of(1), "read"];
  frames.forEach(channel.send);
  await connection.setLocalDescription();
  await assert.rejects(connection.setRemoteDescription({}), /no offer/);
  assert.deepEqual([connection.localDescription.sdp, real.sent, real.isClosed], ["v=0", frames, false]);
  worker.abort();
  assert.ok(real.isClosed);
});

test("a connection ends if the other side does not read", async (t) => {
  const { real, channel } = connect(t);
  real.bufferedAmount = 9 << 20;
  channel.send("read");
  await once(channel, "close");
  assert.deepEqual([real.sent, real.isClosed], [[], true]);
});

test("the node hears why the browser makes no connection", async (t) => {
  await assert.rejects(connect(t, new Error("wrong servers")).connection.setLocalDescription(), /wrong servers/);
});
