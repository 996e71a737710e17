// Echo and Backspace for a program that has no terminal: it gets whole lines.

/** Returns what takes typed text. */
export function lineEditor(echo, send) {
  let line = [];
  const erase = n => echo('\b \b'.repeat(line.splice(-n).length));
  return typed => {
    if (typed.startsWith('\x1b')) return;  // arrows and the like
    for (const key of typed) {
      if (key === '\r' || key === '\n') {
        echo('\r\n');
        send(`${line.join('')}\n`);
        line = [];
      } else if (key === '\x7f' || key === '\b') {
        erase(1);
      } else if (key === '\x15' || key === '\x03') {
        erase(line.length);
      } else if (key >= ' ') {
        line.push(key);
        echo(key);
      }
    }
  };
}
