// Ids count code points, and pages count UTF-16 units.
import type { Splice } from "../sequences.js";

export function splitsPair(text: string, at: number): boolean {
  return (text.codePointAt(at - 1) ?? 0) > 0xffff;
}

export function countPoints(text: string): number {
  let points = 0;
  for (let at = 0; at < text.length; at++) if (!splitsPair(text, at)) points++;
  return points;
}

/** Returns the units of the first code points. */
export function unitsOf(text: string, points: number): number {
  let at = 0;
  for (let n = 0; n < points; n++) at += splitsPair(text, at + 1) ? 2 : 1;
  return at;
}

/** Replaces halves of pairs. The length stays. */
export function wellFormed(text: string): string {
  return text.replace(/\p{Surrogate}/gu, "\ufffd");
}

/** Returns the shortest splice that makes one text of another, and splits no pair. */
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
