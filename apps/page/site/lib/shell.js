// Quotes and splits the words of a command line in the same way as a POSIX shell.

export const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

export function split(line) {
  const quotedSegment = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs;
  const words = line.match(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+/gs) ?? [];
  return words.map(word => word.replace(quotedSegment,
    (_, single, double, escaped) => single ?? double?.replace(/\\(["\\])/g, '$1') ?? escaped));
}
