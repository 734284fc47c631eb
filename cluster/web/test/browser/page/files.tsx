// The components of files.test.ts. The stores are those of integration/suites/filestorage.
import { download, remove, save, upload } from "@martinelli/client/files";
import { useFile, useFileAddress, useRefusedUploads } from "@martinelli/client/files/react";
import { useLive, useOfflineStatus } from "@martinelli/client/react";
import { by, file, string } from "@martinelli/client/schema";

import { Items } from "../../app.js";
import { noise, webm } from "./media.js";

const Photos = by(string, file("photos"));
const Scans = by(string, file("scans"));

export const files = {
  ...{ save, upload, download, remove, noise, webm, Photos, Scans },
  /** Saves a photo, and adds it to an album. */
  async take(album: string, key: string, photo?: Blob) {
    await save(app.client, Photos(key), photo ?? (await noise(40, "image/png")));
    await app.client.variable(Items(album)).add(key);
  },
  /** Says whether IndexedDB would accept so many bytes. It stores nothing. */
  async hasRoomFor(bytes: number) {
    const opening = indexedDB.open("scratch");
    opening.onupgradeneeded = () => opening.result.createObjectStore("blobs").add(new Blob([new Uint8Array(bytes)]), 1);
    await new Promise((resolve) => (opening.onsuccess = opening.onerror = resolve));
    if (opening.error) return false;
    opening.result.close();
    await new Promise((resolve) => (indexedDB.deleteDatabase("scratch").onsuccess = resolve));
    return true;
  },
  /** Returns the widths of the images that the browser has decoded. */
  widths: () => [...document.images].map(({ naturalWidth }) => naturalWidth),
  video: () => document.querySelector("video") as HTMLVideoElement,
};

function Photo({ name }: { name: string }) {
  const { url, state } = useFile(Photos(name));
  return (
    <p>
      {`, ${name} ${state}`}
      {url && <img src={url} alt="" />}
    </p>
  );
}

export function Album({ name }: { name: string }) {
  const { state, pending } = useOfflineStatus();
  const keys = useLive(state === "closed" ? null : Items(name)) ?? [];
  const refused = useRefusedUploads();
  return (
    <>
      {`${state}, ${pending} pending`}
      {[...keys].sort().map((key) => (
        <Photo key={key} name={key} />
      ))}
      {refused.map((upload) => (
        <p key={upload.id}>
          {`, ${upload.error.code} ${upload.blob.size} bytes`}
          <input type="button" value="Retry" onClick={() => void upload.retry()} />
          <input type="button" value="Dismiss" onClick={() => void upload.dismiss()} />
        </p>
      ))}
    </>
  );
}

export function Film({ name }: { name: string }) {
  const { url, error } = useFileAddress(Scans(name));
  return (
    <>
      {error?.code}
      <video src={url} muted />
    </>
  );
}
