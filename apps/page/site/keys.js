// The keys that work everywhere, and the dialog that lists them.
import { openCreate } from './actions/create.js';
import { focusConsole } from './components/console.js';
import { hasDialog, openDialog } from './components/dialog.js';
import { focusDisplay } from './components/display.js';
import { openPalette } from './components/palette.js';
import { live } from './data/connection.js';
import { operates } from './data/permissions.js';
import { go, here, listLink, refine } from './lib/route.js';
import { h, redraw } from './lib/view.js';
import { listKey } from './screens/vms.js';

const searchField = () => document.querySelector('.search').querySelector('input');

const KEYS = {
  '/': { does: 'find VMs', run: () => searchField().select() },
  c: { does: 'create a VM', run: () => operates() && openCreate() },
  ':': { does: 'run any command', run: openPalette },
  t: { does: 'type on the console or screen of this VM', run: () => { focusConsole(); focusDisplay(); } },
  1: { does: 'overview', run: () => go('#/') },
  2: { does: 'VMs', run: () => go('#/vms') },
  3: { does: 'hosts', run: () => go('#/hosts') },
  4: { does: 'activity', run: () => go('#/activity') },
  Escape: { does: 'leave a dialog, a search or a VM', run: leave },
  '?': { does: 'this list', run: showKeys },
};
const ELSEWHERE = [['↑ ↓', 'move in the list of VMs'], ['Enter', 'open that VM'], ['x', 'choose it'],
  ['Ctrl ]', 'leave a console or a screen']];

function showKeys() {
  const rows = [...Object.entries(KEYS).map(([key, { does }]) => [key, does]), ...ELSEWHERE];
  openDialog('Keys', () => h('div.scrolls',
    h('dl.pairs', rows.map(([key, does]) => h('div', h('dt', h('kbd', key)), h('dd', does))))));
}

function leave() {
  searchField().blur();
  if (here().path[0] === 'vm') go(listLink());
  else refine({ q: '' });
}

export function onKey(event) {
  const { key, target } = event;
  if (!live.who || hasDialog() || event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
  const searching = target === searchField();
  if (!searching && target.matches('textarea, select, input:not([type=checkbox])')) return;
  if (!listKey(event, searching)) {
    if (!Object.hasOwn(KEYS, key) || (searching && key !== 'Escape')) return;
    KEYS[key].run();
  }
  event.preventDefault();
  redraw();
}
