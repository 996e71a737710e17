// The global keyboard shortcuts, and the dialog that lists them.
import { focusConsole } from './components/console.js';
import { hasDialog, openDialog } from './components/dialog.js';
import { focusDisplay } from './components/display.js';
import { openPalette } from './components/palette.js';
import { connection } from './data/connection.js';
import { isOperator } from './data/permissions.js';
import { currentRoute, link, listLink, navigate, updateQuery } from './lib/route.js';
import { h, redraw } from './lib/view.js';
import { offeredScreens } from './navigation.js';
import { listKey } from './screens/vms.js';
import { openCreate } from './tasks/index.js';

const searchField = () => /** @type {HTMLInputElement} */ (document.getElementById('search'));

const SHORTCUTS = {
  '/': { description: 'search for VMs', run: () => searchField().select() },
  c: { description: 'create a VM', run: () => isOperator() && openCreate() },
  ':': { description: 'run any command', run: openPalette },
  t: { description: "focus this VM's console or screen", run: () => { focusConsole(); focusDisplay(); } },
  Escape: { description: 'close a dialog, clear the search or return to the list', run: goBack },
  '?': { description: 'show this list', run: showShortcuts },
};
/** Shortcuts that other modules handle. They are listed here for the dialog. */
const OTHER_SHORTCUTS = [
  ['1 to 9', 'go to a screen, in the order of the navigation'],
  ['↑ ↓', 'move through the VM list'],
  ['Enter', 'open the highlighted VM'],
  ['x', 'select the highlighted VM'],
  ['Ctrl ]', 'release the keyboard from a console or screen'],
];

function showShortcuts() {
  const rows = [...Object.entries(SHORTCUTS).map(([key, { description }]) => [key, description]), ...OTHER_SHORTCUTS];
  openDialog('Keyboard shortcuts', () => h('div.dialog-body',
    h('dl.properties', rows.map(([key, text]) => h('div', h('dt', h('kbd', key)), h('dd', text))))));
}

function goBack() {
  searchField().blur();
  if (currentRoute().path[0] === 'vm') navigate(listLink());
  else if (currentRoute().path[0] === 'node') navigate(link(['nodes']));
  else updateQuery({ q: '' });
}

export function onKey(event) {
  const { key, target } = event;
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  // There is no search field while the page is signed out or still loading.
  if (!connection.who || !searchField() || hasDialog() || event.defaultPrevented || hasModifier) return;
  const searching = target === searchField();
  if (!searching && target.matches('textarea, select, input:not([type=checkbox])')) return;
  const screen = /^[1-9]$/.test(key) && !searching && offeredScreens()[key - 1];
  if (screen) {
    navigate(link([screen.path]));
  } else if (!listKey(event, searching)) {
    if (!Object.hasOwn(SHORTCUTS, key) || (searching && key !== 'Escape')) return;
    SHORTCUTS[key].run();
  }
  event.preventDefault();
  redraw();
}
