// The attachments of a card. The variable Attachments lists them, and the files are uploaded and fetched separately, which
// needs a connection. ../attachments.go has the rules.

import { upload } from "@martinelli/client/files";
import { useFileUrl } from "@martinelli/client/files/react";
import { useClient, useGrain, useOffline, useVariable } from "@martinelli/client/react";
import { useState } from "react";

import { type Attachment, Attachments, Board, Uploads } from "../grain_gen.js";
import type { OpenBoard } from "./board.js";
import { Avatar, Cross, report } from "./parts.js";
import { me } from "./session.js";

export function CardFiles({ board, card }: { board: OpenBoard; card: string }) {
  const client = useClient();
  const store = useOffline();
  const grain = useGrain(Board(board.id));
  const [all, write] = useVariable(Attachments(board.id));
  const [progress, setProgress] = useState<number>();

  async function attach(file: File) {
    const key = `${me}/${crypto.randomUUID()}`;
    const attachment = { card, name: file.name, type: file.type, tag: "" };
    await write.set(key, attachment);
    setProgress(0);
    try {
      await store.flush(); // The silos take no file without its entry.
      const { tag } = await upload(client, Uploads(`${board.id}/${key}`), file, {
        onProgress: (p) => setProgress(p.sent / (p.total || 1)),
      });
      await write.set(key, { ...attachment, tag });
    } finally {
      setProgress(undefined);
    }
  }

  async function detach(key: string) {
    await store.flush();
    await grain.detach(key);
  }

  return (
    <>
      <ol className="attachments rows">
        {[...(all ?? [])]
          .filter(([, attachment]) => attachment.card === card)
          .map(([key, attachment]) => {
            const [author = ""] = key.split("/");
            return (
              <li key={key}>
                <Avatar name={author} />
                <Attached path={`${board.id}/${key}`} attachment={attachment} />
                {((author === me && board.canEdit) || board.isOwner) && (
                  <Cross label="Delete the attachment" onClick={() => void detach(key).catch(report)} />
                )}
              </li>
            );
          })}
      </ol>
      {progress !== undefined && <progress aria-label="Upload" value={progress} />}
      {board.canEdit && progress === undefined && (
        <input
          type="file"
          aria-label="Attach a file"
          onChange={({ target }) => {
            if (target.files?.[0]) attach(target.files[0]).catch(report);
          }}
        />
      )}
    </>
  );
}

function Attached({ path, attachment: { name, type, tag } }: { path: string; attachment: Attachment }) {
  const { url, error } = useFileUrl(tag ? Uploads(path) : null, tag);
  if (!url) {
    return (
      <div>
        {name} <small>{!tag ? "is not uploaded" : error ? "cannot be fetched" : "is loading"}</small>
      </div>
    );
  }
  return (
    <div>
      <a href={url} download={name}>
        {name}
      </a>
      {/^image\/(png|jpeg|gif|webp|avif)$/.test(type) && <img src={url} alt="" />}
    </div>
  );
}
