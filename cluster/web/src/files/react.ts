// The entry point `@martinelli/client/files/react`. A download needs the client's token, which `<img src>` cannot send. So `useFile`
// and `useFileUrl` download the file, and return the address of a blob. `useFileAddress` returns a signed address of the silos.

"use client";

import { useEffect, useState, useSyncExternalStore } from "react";

import type { Client } from "../client.js";
import { useClient, useLogin, useStable } from "../context.js";
import { type MartinelliError, typed } from "../errors.js";
import { watchAddress } from "./address.js";
import { deviceOf, type RefusedUpload } from "./device.js";
import type { AddressOptions, FileRef } from "./index.js";
import { request, wholeFile } from "./request.js";
import { type FileState, watchFile } from "./watch.js";

export type { FileState, RefusedUpload };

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

type Watch<T> = (client: Client, ref: FileRef, report: (value: T) => void, signal: AbortSignal, name?: string) => Promise<void>;

/** Returns what a watch has last reported for the current reference and login. */
function useWatch<T>(ref: FileRef | null, watch: Watch<T>, name?: string): T | undefined {
  const client = useClient();
  const stable = useStable(ref);
  const [result, setResult] = useState<{ of: FileRef; value: T }>();
  useEffect(() => {
    if (!stable) return;
    const ended = new AbortController();
    void watch(client, stable, (value) => setResult({ of: stable, value }), ended.signal, name);
    return () => {
      ended.abort();
      setResult(undefined);
    };
  }, [client, stable, watch, name]);
  return result?.of === stable ? result.value : undefined;
}

const loadingFile: FileState = { state: "loading" };

/**
 * Returns the state of a file, with an address for `<img src>` or `<a href>`. The address ends with the component, and when the user may
 * have changed. While the key has no file, the hook looks again, at least every 30 seconds.
 *
 * With the client's option `offline`, it shows a file from `save` at once, and keeps what it has shown on the device, within `maxFiles`.
 * It asks a silo about that copy when it mounts and when the client connects, and deletes it if the file or the right to read it is gone.
 */
export function useFile(ref: FileRef | null): FileState {
  return useWatch(ref, watchFile) ?? loadingFile;
}

/**
 * Returns a signed address for `<video src>`, `<audio src>`, `<img src>` or `<a href>`. The browser loads only the ranges that it needs,
 * and nothing is kept for offline use. An upload that waits on this device has the address of a blob.
 *
 * The hook renews the address. If an element of the document uses it, that happens only when the element needs it, and a player goes on
 * from where it was. So give a link its own hook. It does not find a `<source>`, or a player in a shadow root.
 *
 * For a download, pass the file's `name`. Give the link the attribute `download={name}` too, which names a blob.
 */
export function useFileAddress(ref: FileRef | null, options: Pick<AddressOptions, "name"> = {}): FileUrl {
  return useWatch<FileUrl>(ref, watchAddress, options.name) ?? loading;
}

const noUploads: readonly RefusedUpload[] = [];
const never = () => () => undefined;

/** Returns the files from `save` that the silos have refused, oldest first. All tabs of the user share them, and they survive a reload. */
export function useRefusedUploads(): readonly RefusedUpload[] {
  const device = deviceOf(useClient());
  const isHidden = useLogin() === undefined;
  const refused = useSyncExternalStore(
    device?.listen ?? never,
    () => device?.refused ?? noUploads,
    () => noUploads,
  );
  return isHidden ? noUploads : refused;
}
