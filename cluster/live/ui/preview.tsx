// The preview of a stored image. A user's file is only ever the source of an img element, where no script runs.

import { useEffect, useRef, useState } from "preact/hooks";
import { failureOf, type Row, send, useConfig } from "./api";
import { valueAt } from "./form";
import { url } from "./router";

/** SVG is not among them, because its blob: address would run scripts in this origin if it were opened in a tab. */
const imageTypes = /^image\/(png|jpeg|gif|webp|avif)\s*(;|$)/i;
const largest = 10 << 20;

/** Renders nothing unless the file is an image and the settings allow showing the contents of files. */
export function Preview({ row }: { row: Row }) {
  const { changes } = useConfig();
  const type = valueAt(row.value, ["type"]);
  const isImage = typeof type === "string" && imageTypes.test(type) && Number(valueAt(row.value, ["size"])) <= largest;
  return changes && isImage ? <Image key={row.tag} address={url("api/file", { kind: row.kind, key: row.key })} /> : null;
}

/** Loads the image when it scrolls into view. */
function Image({ address }: { address: string }) {
  const box = useRef<HTMLSpanElement>(null);
  const [source, setSource] = useState<string>();
  const [problem, setProblem] = useState<string>();

  useEffect(() => {
    const stop = new AbortController();
    let made: string | undefined;
    const load = async () => {
      const blob = await (await send(address, { signal: stop.signal })).blob();
      if (stop.signal.aborted) return;
      if (!imageTypes.test(blob.type)) throw new Error("The file has been replaced.");
      made = URL.createObjectURL(blob);
      setSource(made);
    };

    const observer = new IntersectionObserver((entries) => {
      if (!entries.some((entry) => entry.isIntersecting)) return;
      observer.disconnect();
      load().catch((error: unknown) => setProblem(failureOf(error).message));
    });
    if (box.current) observer.observe(box.current);

    return () => {
      observer.disconnect();
      stop.abort();
      if (made) URL.revokeObjectURL(made);
    };
  }, [address]);

  return (
    <span ref={box} class="preview dim">
      {problem ?? (source && <img src={source} alt="Preview" onError={() => setProblem("This is not a valid image.")} />)}
    </span>
  );
}
