// What the page takes from xterm.js. The build makes /xterm.js and /xterm.css of this file.
import 'xterm/lib/xterm.css';

export { Terminal } from 'xterm';
export { proposeGeometry } from 'xterm/lib/addons/fit/fit.js';
