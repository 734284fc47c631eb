// Uploads with progress, for files/index.ts.

import { notify } from "../errors.js";
import { onAbort } from "../retry.js";

/** How far an upload is, in bytes. */
export interface Progress {
  readonly sent: number;
  readonly total: number;
}

/** Makes a PUT, and returns a Response as `fetch` would. It uses XMLHttpRequest, because `fetch` reports no progress. */
export async function sendWithProgress(
  url: string,
  headers: Headers,
  content: Blob,
  onProgress: (progress: Progress) => void,
  signal: AbortSignal | null,
): Promise<Response> {
  const request = new XMLHttpRequest();
  request.open("PUT", url);
  headers.forEach((value, name) => request.setRequestHeader(name, value));
  request.upload.addEventListener("progress", ({ loaded }) => notify(() => onProgress({ sent: loaded, total: content.size })));
  const ended = new Promise((resolve) => request.addEventListener("loadend", resolve));
  request.send(content);
  await ended.finally(onAbort(signal ?? undefined, () => request.abort()));
  if (request.status === 0) throw new Error("The upload got no answer");
  const type = request.getResponseHeader("Content-Type") ?? "";
  return new Response(request.responseText || null, { status: request.status, headers: { "Content-Type": type } });
}
