// Quotes and splits the words of a command line in the same way as a POSIX shell, and the items of a list in a form.

const inQuotes = word => `'${word.replaceAll("'", "'\\''")}'`;

export const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : inQuotes(word);

export function split(line) {
  const quotedSegment = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs;
  const words = line.match(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+/gs) ?? [];
  return words.map(word => word.replace(quotedSegment,
    (_, single, double, escaped) => single ?? double?.replace(/\\(["\\])/g, '$1') ?? escaped));
}

const QUOTED_ITEM = /([^\s,;='"]+=)?(?:'([^']*)'|"((?:\\.|[^"\\])*)")(?=[\s,;]|$)/;
const KEY_AND_VALUE = /[^\s,;={]*=(?:\{[^{}\s]*\}|[^\s,;]|;(?=\S))*/;
const PLAIN_ITEM = /(?:\{[^{}\s]*\}|[^\s,;])+/;
const ITEM = new RegExp([QUOTED_ITEM, KEY_AND_VALUE, PLAIN_ITEM].map(part => part.source).join('|'), 'gs');

/**
 * Splits a list as people type it: at commas, semicolons and spaces. Quotes count only around a whole item or a whole
 * value, so that an apostrophe, a backslash and a semicolon within a value stay as they are.
 */
export const splitList = text => [...text.matchAll(ITEM)].map(([all, key = '', single, double]) =>
  single === undefined && double === undefined ? all : key + (single ?? double.replace(/\\(["\\])/g, '$1')));

/** The inverse of splitList(). */
export const joinList = items => items.map(item => /^[^\s,;'"]+$/.test(item) ? item
  : item.includes("'") ? `"${item.replace(/["\\]/g, '\\$&')}"` : `'${item}'`).join(', ');
