// The entry point from which the build bundles /xterm.js and /xterm.css with xterm.js 5, which Debian 13 has.
import 'xterm/css/xterm.css';
import { Terminal } from 'xterm';
import { CanvasAddon } from 'xterm-addon-canvas';
import { FitAddon } from 'xterm-addon-fit';

/** Returns a terminal, and the functions that differ between the versions of xterm.js. */
export function createTerminal(options) {
  const terminal = new Terminal(options);
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  const canvas = new CanvasAddon();  // the default renderer needs inline styles, which the page forbids
  canvas.dispose = () => {};  // it would restore the default renderer, which throws while the terminal is disposed
  terminal.loadAddon(canvas);
  return {
    terminal,
    fittingSize: () => fit.proposeDimensions(),
    onData: listener => terminal.onData(listener),
    setOption: (name, value) => { terminal.options[name] = value; },
  };
}
