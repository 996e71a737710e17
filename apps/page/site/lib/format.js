// Formats numbers, sizes, times and lists for display.

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
const exponentOf = bytes => Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), UNITS.length - 1);
const rounded = value => String(Number(value.toFixed(value < 100 ? 1 : 0)));
const twoDigits = value => String(value).padStart(2, '0');

export const number = value => value.toLocaleString('en-US');
export const plural = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;
export const capitalize = text => text.charAt(0).toUpperCase() + text.slice(1);

/** Formats a size, for example "1.5 GiB". */
export const size = bytes => `${rounded(bytes / 1024 ** exponentOf(bytes))} ${UNITS[exponentOf(bytes)]}`;

/** Formats a share of a total size, for example "1.5 of 16 GiB". */
export const sizeOf = (part, whole) => `${rounded(part / 1024 ** exponentOf(whole))} of ${size(whole)}`;

/** Formats a duration in its largest unit: "40 s", "6 min", "3 h" or "12 days". */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** Formats a timestamp as "13:32:28" if it is from today, and otherwise as "22 Dec 13:32". Other years are named. */
export function clock(ms) {
  const then = new Date(ms);
  const minute = `${twoDigits(then.getHours())}:${twoDigits(then.getMinutes())}`;
  if (then.toDateString() === new Date().toDateString()) return `${minute}:${twoDigits(then.getSeconds())}`;
  const year = then.getFullYear() === new Date().getFullYear() ? undefined : 'numeric';
  return `${then.toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year })} ${minute}`;
}

/** Joins names into a short list, for example "a, b, c and 7 more". */
export function shortList(names, limit = 3, conjunction = 'and') {
  const omitted = names.length - limit;
  if (omitted > 0) return `${names.slice(0, limit).join(', ')} ${conjunction} ${number(omitted)} more`;
  return names.length > 1 ? `${names.slice(0, -1).join(', ')} ${conjunction} ${names.at(-1)}` : names.join('');
}

/** Compares strings in natural order, so that p2 comes before p10. */
export const naturalCompare = new Intl.Collator('en', { numeric: true }).compare;
