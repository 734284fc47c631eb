// Formatting of numbers, sizes, durations and times.

export function number(x: number | null | undefined): string {
  if (x == null) return "–";
  if (x >= 1e6) return (x / 1e6).toFixed(1) + " M";
  return x.toLocaleString("en", { maximumFractionDigits: x < 10 ? 1 : 0 });
}

export const bytes = (x: number) => (x >= 1e6 ? number(x / 1e6) + " MB" : x >= 1e3 ? number(x / 1e3) + " kB" : number(x) + " B");

export function seconds(x: number | null | undefined): string {
  if (x == null) return "–";
  if (x >= 2 * 86400) return number(x / 86400) + " days";
  if (x >= 2 * 3600) return number(x / 3600) + " h";
  if (x >= 120) return number(x / 60) + " min";
  if (x >= 1) return number(x) + " s";
  return x >= 1e-3 || x === 0 ? number(x * 1e3) + " ms" : number(x * 1e6) + " µs";
}

/** Writes a time in the browser's zone. */
export const moment = (time?: string) =>
  time ? new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" }) : "–";
