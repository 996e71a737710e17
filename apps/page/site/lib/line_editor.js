// Provides echo and line editing for a process that has no terminal. The process receives only complete lines.

/** Returns a function that handles typed text. It calls `echo` to update the display and `send` for each full line. */
export function lineEditor(echo, send) {
  let line = [];
  const erase = n => echo('\b \b'.repeat(line.splice(-n).length));
  return typed => {
    if (typed.startsWith('\x1b')) return;  // ignore escape sequences, such as arrow keys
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
