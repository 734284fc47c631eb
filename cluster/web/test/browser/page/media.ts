// Makes images and videos in the browser, so that the repository needs no large files.

/** Returns a square of random pixels, which compress badly. */
export function noise(width: number, type: string): Promise<Blob> {
  const canvas = new OffscreenCanvas(width, width);
  const pixels = Uint8ClampedArray.from({ length: 4 * width * width }, (_, i) => (i % 4 === 3 ? 255 : 256 * Math.random()));
  canvas.getContext("2d")?.putImageData(new ImageData(pixels, width), 0, 0);
  return canvas.convertToBlob({ type, quality: 0.95 });
}

type Bytes = Uint8Array<ArrayBuffer>;

function bytesOf(hex: string): Bytes {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Returns an element of EBML. All sizes and numbers have a fixed length, so positions are known in advance. */
function element(id: string, ...content: (Bytes | string | number)[]): Bytes {
  const parts = content.map((part) => {
    if (typeof part === "number") return bytesOf(part.toString(16).padStart(8, "0"));
    return typeof part === "string" ? new TextEncoder().encode(part) : part;
  });
  const size = parts.reduce((sum, { length }) => sum + length, 0);
  const head = bytesOf(`${id}01${size.toString(16).padStart(14, "0")}`);
  const whole = new Uint8Array(head.length + size);
  let at = 0;
  for (const part of [head, ...parts]) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** Returns a video of about 200 KB per second, with an index. Each frame is the same WebP image, which is a key frame of VP8. */
export async function webm(seconds: number): Promise<Blob> {
  const width = 208;
  const image = await (await noise(width, "image/webp")).arrayBuffer();
  const chunk = new TextDecoder("latin1").decode(image).indexOf("VP8 ");
  const frame = new Uint8Array(image, chunk + 8, new DataView(image).getUint32(chunk + 4, true));
  const duration = new Uint8Array(8);
  new DataView(duration.buffer).setFloat64(0, 1000 * seconds);
  const info = element("1549a966", element("2ad7b1", 1e6), element("4489", duration));
  const picture = element("e0", element("b0", width), element("ba", width));
  const tracks = element(
    "1654ae6b",
    element("ae", element("d7", 1), element("73c5", 1), element("83", 1), element("86", "V_VP8"), picture),
  );
  const times = Array.from({ length: 5 * seconds }, (_, i) => 200 * i);
  const cluster = (time: number) => element("1f43b675", element("e7", time), element("a3", bytesOf("81000080"), frame));
  const step = cluster(0).length;
  const cue = (time: number, at: number) => element("bb", element("b3", time), element("b7", element("f7", 1), element("f1", at)));
  const cues = (first: number) => element("1c53bb6b", ...times.map((time, i) => cue(time, first + i * step)));
  const segment = element("18538067", info, tracks, cues(info.length + tracks.length + cues(0).length), ...times.map(cluster));
  return new Blob([element("1a45dfa3", element("4282", "webm")), segment], { type: "video/webm" });
}
