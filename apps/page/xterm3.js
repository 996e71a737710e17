// The entry point from which the build bundles /xterm.js and /xterm.css with xterm.js 3, which Debian 12 has. It adapts
// that version to the exports of xterm5.js.
import 'xterm/lib/xterm.css';
import { Terminal } from 'xterm';
import { proposeGeometry } from 'xterm/lib/addons/fit/fit.js';

export function createTerminal({ theme, ...options }) {
  const terminal = new Terminal({
    ...options,
    theme: { ...theme, selection: theme.selectionBackground },
    experimentalCharAtlas: 'none',  // the glyph atlas clips the dots of i and j
  });
  return {
    terminal,
    fittingSize: () => proposeGeometry(terminal),
    onData: listener => terminal.on('data', listener),
    setOption: (name, value) => terminal.setOption(name, value),
  };
}
