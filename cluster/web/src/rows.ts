// Watches the first rows of a query, for `usePages` (react.ts). Silos and the edge node cut a page at 1 MiB. So the rows may take
// several pages, each of which begins at the `next` of the one before.
//
// A "pass" goes through the pages in order, and reports their rows together. It keeps each page as it has found it, and a later change
// causes another pass. So a first page that changes all the time cannot keep the last one from loading.

import type { Client } from "./client.js";
import type { MartinelliError } from "./errors.js";
import type { Origin } from "./local.js";
import type { OnError } from "./subscriptions.js";
import type { Page, PagedRef } from "./variables.js";

/** One page, or several that are joined. */
export type FirstRows<R> = Page<R> & Partial<Origin>;

interface PageWatch<R> {
  limit: number;
  after: string | undefined;
  page?: FirstRows<R>;
  stop?: () => void;
}

/** One write can change several pages, as when a row moves. A pass waits this many milliseconds for the other updates. */
const settleTime = 50;
/** After a refused `next`, the watch starts again with the first page, once and after this many milliseconds. */
const restartTime = 1000;

/** Reports whether a page has as many rows as were asked for, or all that there are. */
export function isWhole(page: Page<unknown>, limit: number): boolean {
  return page.next === undefined || page.items.length >= limit;
}

function join<R>(pages: FirstRows<R>[], last: FirstRows<R>): FirstRows<R> {
  if (pages.length === 1) return last;
  const items = pages.flatMap((page) => page.items);
  return { ...last, items, local: pages.every((page) => page.local), isPartial: pages.some((page) => page.isPartial) };
}

/** Reports the first `limit` rows, and each change of them. An error ends the watch, and so does calling the returned function. */
export function watchRows<R>(
  client: Client,
  query: PagedRef<R>,
  limit: number,
  onRows: (rows: FirstRows<R>) => void,
  onError: OnError,
): () => void {
  const watches: PageWatch<R>[] = [];
  let pass: FirstRows<R>[] = [];
  let timer: ReturnType<typeof setTimeout> | undefined;
  let hasRestarted = false;

  function advance(): void {
    timer = undefined;
    for (;;) {
      const left = pass.reduce((rest, { items }) => rest - items.length, limit);
      const { page } = watchAt(pass.length, left, pass.at(-1)?.next);
      if (!page) return;
      pass.push(page);
      if (!isWhole(page, left)) continue;
      const pages = pass;
      stopFrom(pages.length);
      pass = [];
      hasRestarted = false;
      if (pages.some((used, i) => used !== watches[i]?.page)) timer = setTimeout(advance, settleTime);
      onRows(join(pages, page));
      return;
    }
  }

  function watchAt(index: number, limit: number, after: string | undefined): PageWatch<R> {
    const known = watches[index];
    if (known?.limit === limit && known.after === after) return known;
    stopFrom(index);
    const watch: PageWatch<R> = { limit, after };
    const changed = (page: Page<R>) => {
      watch.page = page;
      // A fake client in an application's test may answer before `watch` returns. The caller then finds the page.
      if (timer !== undefined || !watch.stop) return;
      if (pass.length > 0 || watches.length === 1) advance();
      else timer = setTimeout(advance, settleTime);
    };
    const ref = query.page(after === undefined ? { limit } : { limit, after });
    watch.stop = client.watch(ref, changed, (error) => failed(error, index));
    watches.push(watch);
    return watch;
  }

  function failed(error: MartinelliError, index: number): void {
    stop();
    // Another build of the silos may refuse the `next` of the last one.
    if (index === 0 || error.field !== "after" || hasRestarted) {
      onError(error);
      return;
    }
    hasRestarted = true;
    pass = [];
    timer = setTimeout(advance, restartTime);
  }

  function stopFrom(index: number): void {
    for (const watch of watches.splice(index)) watch.stop?.();
  }

  function stop(): void {
    clearTimeout(timer);
    stopFrom(0);
  }

  advance();
  return stop;
}
