// Buttons and menus for actions that change something. They are shown only to users with the required role, and are
// disabled while the connection is down.
import { commands, destroys } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { hasRole, isOperator, mayRun } from '../data/permissions.js';
import { currentRoute } from '../lib/route.js';
import { h } from '../lib/view.js';
import { openEditForm } from './edit_form.js';
import { openForm } from './form.js';
import { menu } from './menu.js';

/** A VM's screen requires the operator role in the VM's tenant, and other screens in any. */
function mayChangeHere() {
  const [screen, tenant] = currentRoute().path;
  return isOperator(screen === 'vm' ? tenant : '');
}

export const changeButton = (title, onclick, classes = '', applies = true) => mayChangeHere() &&
  h('button', { key: title, class: classes, disabled: !applies || Boolean(outage()), onclick }, title);

/**
 * Describes an action that opens the form of a command, for actionButton() and changeMenu().
 *
 * @param {string} title the label; its first word is the label of the form's button
 * @param {string} command
 * @param {string[]} needs the role, and the tenant in which it is required; by default, any
 * @param {object} options for the form. `of` names the object in the form's title. With `show`, the form edits the
 *   settings that this command returns.
 */
export function action(title, command, [role, tenant], { of = '', ...options } = {}) {
  const question = destroys(command) ? `${title}: ${of}?` : `${title}: ${of}`;
  const button = options.show ? 'Save' : title.split(' ')[0];
  const form = { title: of ? question : title, button, ...options };
  return {
    title,
    note: commands.get(command).words,
    isAllowed: hasRole(role, tenant) && mayRun(commands.get(command)),
    run: () => options.show ? openEditForm(command, form) : openForm(command, form),
  };
}

/**
 * Like action(), for a task with a form of its own. `note` is its main command.
 *
 * @type {(title: string, note: string, needs: string[], run: () => void) => any}
 */
export const taskAction = (title, note, [role, tenant], run) => ({
  title,
  note,
  isAllowed: hasRole(role, tenant) && mayRun(commands.get(note) ?? commands.get(`${note} (upload)`)),
  run: () => run(),
});

export const actionButton = ({ title, run, isAllowed }, classes = 'small') =>
  isAllowed && h('button', { key: title, class: classes, disabled: Boolean(outage()), onclick: run }, title);

/** Each item's `note` is the name of its command. Viewers get only the read-only commands. */
export function changeMenu(title, items, label = null) {
  const offered = items.filter(item => item && (item.isAllowed ?? (mayChangeHere() || commands.get(item.note)?.reads)));
  return offered.length > 0 && menu(title, offered.map(item => ({ ...item, disabled: Boolean(outage()) })), label);
}
