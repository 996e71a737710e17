// Numbers, sizes and times as people read them.

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
const exponentOf = bytes => Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), UNITS.length - 1);
const rounded = value => String(Number(value.toFixed(value < 100 ? 1 : 0)));
const twoDigits = value => String(value).padStart(2, '0');

export const number = value => value.toLocaleString('en-US');
export const count = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;
export const capital = text => text.charAt(0).toUpperCase() + text.slice(1);

/** "1.5 GiB" */
export const size = bytes => `${rounded(bytes / 1024 ** exponentOf(bytes))} ${UNITS[exponentOf(bytes)]}`;

/** "1.5 of 16 GiB" */
export const sizeOf = (part, whole) => `${rounded(part / 1024 ** exponentOf(whole))} of ${size(whole)}`;

/** "1536M": exact, and as a flag takes it. */
export function sizeFlag(bytes) {
  let exponent = exponentOf(bytes);
  while (bytes % 1024 ** exponent) exponent--;
  return `${bytes / 1024 ** exponent}${exponent ? UNITS[exponent][0] : ''}`;
}

/** "40 s", "6 min", "3 h", "12 days" */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** "13:32:28" today, otherwise "22 Dec 13:32". */
export function clock(ms) {
  const then = new Date(ms);
  const minute = `${twoDigits(then.getHours())}:${twoDigits(then.getMinutes())}`;
  if (then.toDateString() === new Date().toDateString()) return `${minute}:${twoDigits(then.getSeconds())}`;
  return `${then.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${minute}`;
}

/** "a, b, c and 7 more" */
export function some(names, most = 3, and = 'and') {
  if (names.length > most) return `${names.slice(0, most).join(', ')} ${and} ${number(names.length - most)} more`;
  return names.length > 1 ? `${names.slice(0, -1).join(', ')} ${and} ${names.at(-1)}` : names.join('');
}

/** Orders as people count: p2 before p10. */
export const natural = new Intl.Collator('en', { numeric: true }).compare;
