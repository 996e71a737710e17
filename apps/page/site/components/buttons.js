// Buttons and menus for actions that change something. They are shown only to users with the operator role, and are
// disabled while the connection is down.
import { commands } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { isOperator } from '../data/permissions.js';
import { currentRoute } from '../lib/route.js';
import { h } from '../lib/view.js';
import { menu } from './menu.js';

/** A VM's screen requires the role in the VM's tenant, the Nodes screen in all tenants, and other screens in any. */
function mayChangeHere() {
  const [screen, tenant] = currentRoute().path;
  return isOperator(screen === 'vm' ? tenant : screen === 'nodes' ? '*' : '');
}

export const changeButton = (title, onclick, classes = '', applies = true) => mayChangeHere() &&
  h('button', { key: title, class: classes, disabled: !applies || Boolean(outage()), onclick }, title);

/** Each item's `note` is the name of its command. Viewers get only the read-only commands. */
export function changeMenu(title, items) {
  const offered = items.filter(item => mayChangeHere() || commands.get(item.note)?.reads);
  return offered.length > 0 && menu(title, offered.map(item => ({ ...item, disabled: Boolean(outage()) })));
}
