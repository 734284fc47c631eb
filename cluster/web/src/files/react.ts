// The entry point `@martinelli/client/files/react`. A download needs the client's token, which `<img src>` cannot send. So the hook
// downloads the file, and returns the address of a blob.

"use client";

import { useEffect, useState } from "react";

import { useClient, useStable } from "../context.js";
import { type MartinelliError, typed } from "../errors.js";
import type { FileRef } from "./index.js";
import { request, wholeFile } from "./request.js";

/** The address of a file's bytes. Both fields are undefined while they load. */
export interface FileUrl {
  readonly url?: string;
  /** Its code is "NoFile" if the key has none. */
  readonly error?: MartinelliError;
}

const loading: FileUrl = {};

/**
 * Downloads a file with the client's login, and returns an address for `<img src>` or `<a href>`.
 * It tries again while the silos cannot be reached. The address ends with the component, and when the user may have changed.
 *
 * Files are not live: it downloads again when `version` changes. Pass the tag of the upload, if a key gets other files.
 */
export function useFileUrl(ref: FileRef | null, version?: string | number): FileUrl {
  const client = useClient();
  const stable = useStable(ref, version);
  const [result, setResult] = useState<{ of: FileRef; shown: FileUrl }>();
  useEffect(() => {
    if (!stable) return;
    const ended = new AbortController();
    const { signal } = ended;
    let url: string | undefined;
    const fail = (thrown: unknown) => {
      if (!signal.aborted) setResult({ of: stable, shown: { error: typed(thrown) } });
    };
    request(client, stable, { method: "GET", signal, onRetry: fail }, wholeFile).then((blob) => {
      if (signal.aborted) return;
      url = URL.createObjectURL(blob);
      setResult({ of: stable, shown: { url } });
    }, fail);
    return () => {
      ended.abort();
      if (url) URL.revokeObjectURL(url);
      setResult(undefined);
    };
  }, [client, stable, version]);
  return result && result.of === stable ? result.shown : loading;
}
