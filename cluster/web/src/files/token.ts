// A client without a socket does not know who its user is. Its `token` function may have another user's token by the time that a
// request has waited for its turn, or is repeated.
import { type HttpOptions, tokenOf } from "../http.js";

export type Token = () => Promise<string | undefined>;

/** Returns the first token each time, or a renewed one if both are JWTs of the same user. */
export function tokensOfOneUser(settings: HttpOptions): Token {
  let first: Promise<string | undefined> | undefined;
  return async () => {
    if (!first) return (first = tokenOf(settings));
    const [original, present] = await Promise.all([first, tokenOf(settings)]);
    const user = userIn(original);
    return user !== undefined && user === userIn(present) ? present : original;
  };
}

/** Returns the issuer and the subject of a JWT, without verifying it. */
function userIn(token = ""): string | undefined {
  try {
    const payload = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
    const { iss, sub } = JSON.parse(atob(payload)) as { iss?: unknown; sub?: unknown };
    return sub === undefined ? undefined : JSON.stringify([iss, sub]);
  } catch {
    return undefined;
  }
}
