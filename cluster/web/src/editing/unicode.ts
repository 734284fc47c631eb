// Conversions between code points and UTF-16 units. A text has one id for each code point, but JavaScript's positions count units.
import type { Splice } from "../sequences.js";

/** Reports whether a position is between the two halves of a surrogate pair. */
export function splitsPair(text: string, at: number): boolean {
  return (text.codePointAt(at - 1) ?? 0) > 0xffff;
}

export function countPoints(text: string): number {
  let points = 0;
  for (let at = 0; at < text.length; at++) if (!splitsPair(text, at)) points++;
  return points;
}

/** Returns how many units the first `points` code points of a text take. */
export function unitsOf(text: string, points: number): number {
  let at = 0;
  for (let n = 0; n < points; n++) at += splitsPair(text, at + 1) ? 2 : 1;
  return at;
}

/** Replaces each lone surrogate by U+FFFD. The length stays. */
export function wellFormed(text: string): string {
  return text.replace(/\p{Surrogate}/gu, "\ufffd");
}

/** Returns the shortest splice that turns one text into another without splitting a surrogate pair. */
export function difference(old: string, now: string): Splice<string> {
  const shorter = Math.min(old.length, now.length);
  let at = 0;
  while (at < shorter && old[at] === now[at]) at++;
  if (splitsPair(old, at) || splitsPair(now, at)) at--;
  let kept = 0;
  while (at + kept < shorter && old.at(-1 - kept) === now.at(-1 - kept)) kept++;
  if (splitsPair(old, old.length - kept) || splitsPair(now, now.length - kept)) kept--;
  return { at, remove: old.length - kept - at, insert: now.slice(at, now.length - kept) };
}
