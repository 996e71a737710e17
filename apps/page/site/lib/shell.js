// Words of a command line, quoted and split as a shell does.

export const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

export function split(line) {
  const part = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs;
  const words = line.match(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+/gs) ?? [];
  return words.map(word =>
    word.replace(part, (_, single, double, escaped) => single ?? double?.replace(/\\(["\\])/g, '$1') ?? escaped));
}
