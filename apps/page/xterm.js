// The entry point from which the build bundles /xterm.js and /xterm.css. It exports what the web UI uses from xterm.js.
import 'xterm/lib/xterm.css';

export { Terminal } from 'xterm';
export { proposeGeometry } from 'xterm/lib/addons/fit/fit.js';
