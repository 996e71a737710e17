// A VM's console: a terminal at one end of a WebSocket. The terminal is xterm.js, loaded when the first one is shown.
import { address } from '../data/api.js';
import { reference, withHostNames } from '../data/cluster.js';
import { lineEditor } from '../lib/line_editor.js';
import { h, redraw } from '../lib/view.js';
import { card } from './widgets.js';

const RETRY_MAX_MS = 10000;
const OPTIONS = {
  fontFamily: 'ui-monospace, "SF Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace',
  fontSize: 13.35,  // most of these fonts are then 8 pixels wide
  lineHeight: 1.1,
  scrollback: 5000,
  screenReaderMode: true,
  experimentalCharAtlas: 'none',  // the atlas cuts the dots off i and j
  theme: {
    background: '#0f1218', foreground: '#dde3ec', cursor: '#82adff', selection: 'rgba(130, 173, 255, 0.3)',
    red: '#ff8b82', green: '#6fd09b', yellow: '#edc06b', blue: '#82adff', magenta: '#d2a0f5', cyan: '#6ccfdc',
    brightRed: '#ffa8a1', brightGreen: '#8fe0b3', brightYellow: '#f5d48f', brightBlue: '#a3c3ff',
  },
};

let isLarge = false;
let note = '';

function say(text) {
  note = text;
  redraw();
}

/** `other` leads to the VM's screen, if it has one. */
export function consoleCard(vm, other = null) {
  const onclick = () => { isLarge = !isLarge; };
  const shown = card('Console', [
    h('small.cut', { role: 'status' }, note || h('span.keys', h('kbd', 'Ctrl ]'), ' leaves it')),
    other,
    h('button.plain.small', { onclick }, isLarge ? 'Smaller' : 'Larger'),
  ], h('div.screen', h('div', { key: vm.id, mount: element => attach(element, vm) })));
  return h('div.console', { key: 'console', class: isLarge && 'large' }, shown);
}

export const focusConsole = () => document.querySelector('.console')?.querySelector('textarea')?.focus();

function attach(element, vm) {
  const left = new AbortController();
  isLarge = false;
  note = '';
  // @ts-ignore: the build makes this file
  import('../xterm.js').then(library => left.signal.aborted || run(library, element, vm, left.signal),
    () => say('The terminal could not be loaded. Load the page again.'));
  return () => left.abort();
}

function run({ Terminal, proposeGeometry }, element, vm, left) {
  const terminal = new Terminal(OPTIONS);
  terminal.open(element);
  const sizes = new ResizeObserver(() => {
    const { cols, rows } = proposeGeometry(terminal) ?? {};
    if (cols > 1 && rows > 1) terminal.resize(cols, rows);
  });
  sizes.observe(element);
  terminal.attachCustomKeyEventHandler(event => {
    const leaves = event.ctrlKey && event.key === ']';
    if (leaves) element.closest('.card').querySelector('button:last-of-type').focus();
    return !leaves;
  });
  const type = connect(terminal, vm, left);
  // A guest can make a terminal answer questions. Nothing is sent unless a person is at it.
  terminal.on('data', text => element.contains(document.activeElement) && type(text));
  left.addEventListener('abort', () => {
    sizes.disconnect();
    terminal.dispose();
  });
}

/** Stays connected until `left`. Returns what takes typed text. */
function connect(terminal, vm, left) {
  let socket;
  let failures = 0;
  const send = text => socket.send(new TextEncoder().encode(text));
  let type = send;
  const take = message => {
    if ('terminal' in message) {
      terminal.setOption('convertEol', !message.terminal);
      type = message.terminal ? send : lineEditor(text => terminal.write(text), send);
    }
    if (message.note || message.error) say(withHostNames(message.note ?? message.error.message));
  };
  const open = () => {
    if (left.aborted) return;
    const decoder = new TextDecoder();
    socket = new WebSocket(location.origin.replace(/^http/, 'ws') + address('vm console', reference(vm)));
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      terminal.reset();  // the node begins with what was printed last
      say('');
    };
    socket.onmessage = ({ data }) => {
      if (typeof data === 'string') return take(JSON.parse(data));
      failures = 0;
      return terminal.write(decoder.decode(data, { stream: true }));
    };
    socket.onclose = () => {
      if (left.aborted) return;
      say(note || 'Not connected. Trying again…');
      setTimeout(open, Math.min(RETRY_MAX_MS, 500 * 2 ** failures++));
    };
  };
  open();
  left.addEventListener('abort', () => socket.close());
  return text => socket.readyState === WebSocket.OPEN && type(text);
}
