// The command palette: searches all commands that the user may run, and opens the form of the selected one.
import { IMPORT_COMMAND, commands } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { h } from '../lib/view.js';
import { openImport, openRevocationForm } from '../tasks/index.js';
import { openDialog } from './dialog.js';
import { openForm } from './form.js';
import { emptyNote } from './widgets.js';

const open = name => name === IMPORT_COMMAND ? openImport()
  : ['token revoke', 'access offboard'].includes(name) ? openRevocationForm(name) : openForm(name);

export function openPalette() {
  let query = '';
  let selected = 0;
  const matches = () => {
    const words = query.toLowerCase().split(/\s+/);
    const offered = [...commands.values()].filter(command => mayRun(command));
    const matching = text => offered.filter(one => words.every(word => text(one).includes(word)));
    return [...new Set([...matching(one => one.name), ...matching(one => `${one.name} ${one.summary}`.toLowerCase())])];
  };
  const onkeydown = event => {
    const found = matches();
    if (event.key === 'Enter' && found[selected]) open(found[selected].name);
    else if (event.key === 'ArrowDown') selected = Math.min(selected + 1, found.length - 1);
    else if (event.key === 'ArrowUp') selected = Math.max(selected - 1, 0);
    else return;
    event.preventDefault();
    document.getElementById(`command-${selected}`)?.scrollIntoView({ block: 'nearest' });
  };
  openDialog('Commands', () => h('div.palette',
    h('input', {
      role: 'combobox',
      'aria-label': 'Find a command',
      'aria-controls': 'commands',
      'aria-expanded': true,
      'aria-activedescendant': `command-${selected}`,
      placeholder: 'network create, snapshot, quota',
      autofocus: true,
      onkeydown,
      oninput: ({ target }) => { [query, selected] = [target.value, 0]; },
    }),
    h('ul', { id: 'commands', role: 'listbox', tabindex: -1 }, matches().map(({ name, summary }, i) =>
      h('li', { id: `command-${i}`, role: 'option', 'aria-selected': i === selected, onclick: () => open(name) },
        h('code', name), h('span.muted.truncate', summary)))),
    !matches().length && emptyNote('No matching commands.')));
}
