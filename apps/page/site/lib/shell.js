// Quotes and splits the words of a command line in the same way as a POSIX shell, and the items of a list in a form.

const inQuotes = word => `'${word.replaceAll("'", "'\\''")}'`;

export const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : inQuotes(word);

export function split(line) {
  const quotedSegment = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs;
  const words = line.match(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+/gs) ?? [];
  return words.map(word => word.replace(quotedSegment,
    (_, single, double, escaped) => single ?? double?.replace(/\\(["\\])/g, '$1') ?? escaped));
}

/** Splits a list as people type it: at commas, semicolons and spaces, except within quotes or braces. */
export const splitList = text => split(text.replace(/('[^']*'|"(?:\\.|[^"\\])*"|\\.|\{[^{}\s]*\})|[,;]/gs,
  (_, kept) => kept ?? ' '));

/** The inverse of splitList(). */
export const joinList = items => items.map(item => /^[^\s,;'"\\]+$/.test(item) ? item : inQuotes(item)).join(', ');
