// Controls that change something. They are shown to who may use them, and work only while the page is up to date.
import { commands } from '../data/commands.js';
import { trouble } from '../data/connection.js';
import { operates } from '../data/permissions.js';
import { here } from '../lib/route.js';
import { h } from '../lib/view.js';
import { menu } from './menu.js';

/** The screen of a VM is about its tenant, that of hosts about all. */
function mayChangeHere() {
  const [screen, tenant] = here().path;
  return operates(screen === 'vm' ? tenant : screen === 'hosts' ? '*' : '');
}

export const changeButton = (title, onclick, classes = '', applies = true) => mayChangeHere() &&
  h('button', { key: title, class: classes, disabled: !applies || Boolean(trouble()), onclick }, title);

/** The `note` of an item is its command. */
export function changeMenu(title, items) {
  const offered = items.filter(item => mayChangeHere() || commands.get(item.note)?.reads);
  return offered.length > 0 && menu(title, offered.map(item => ({ ...item, disabled: Boolean(trouble()) })));
}
