import { useSyncExternalStore } from "react";

const userKey = "board.user";

/** Who has signed in, or "". There is no login: the name is the token. */
export const me = localStorage.getItem(userKey) ?? "";

/** Each user needs a client of their own, so all tabs load again. */
export function switchUser(name: string): void {
  localStorage.setItem(userKey, name);
  if (!name) history.replaceState(null, "", "/");
  location.reload();
}

addEventListener("storage", ({ key }) => {
  if (key === userKey) location.reload();
});

function onNavigation(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

/** An address ends in "#board" or "#board/card". */
export function useRoute(): { board: string; card: string } {
  const [board = "", card = ""] = useSyncExternalStore(onNavigation, () => location.hash.slice(1)).split("/");
  return { board, card };
}

export function go(...route: string[]): void {
  location.hash = route.join("/");
}
