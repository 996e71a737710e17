// Every command that the node has for this user, found by a few letters. Each opens its form.
import { commands } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { h } from '../lib/view.js';
import { openDialog } from './dialog.js';
import { openForm } from './form.js';
import { nothing } from './widgets.js';

export function openPalette() {
  let query = '';
  let at = 0;
  const matches = () => {
    const words = query.toLowerCase().split(/\s+/);
    const offered = [...commands.values()].filter(mayRun);
    const having = text => offered.filter(one => words.every(word => text(one).includes(word)));
    return [...new Set([...having(one => one.name), ...having(one => `${one.name} ${one.summary}`.toLowerCase())])];
  };
  const onkeydown = event => {
    const found = matches();
    if (event.key === 'Enter' && found[at]) openForm(found[at].name);
    else if (event.key === 'ArrowDown') at = Math.min(at + 1, found.length - 1);
    else if (event.key === 'ArrowUp') at = Math.max(at - 1, 0);
    else return;
    event.preventDefault();
    document.getElementById(`command-${at}`)?.scrollIntoView({ block: 'nearest' });
  };
  openDialog('Commands', () => h('div.palette',
    h('input', {
      role: 'combobox',
      'aria-label': 'Find a command',
      'aria-controls': 'commands',
      'aria-expanded': true,
      'aria-activedescendant': `command-${at}`,
      placeholder: 'network create, snapshot, quota',
      autofocus: true,
      onkeydown,
      oninput: ({ target }) => { [query, at] = [target.value, 0]; },
    }),
    h('ul', { id: 'commands', role: 'listbox', tabindex: -1 }, matches().map(({ name, summary }, i) =>
      h('li', { id: `command-${i}`, role: 'option', 'aria-selected': i === at, onclick: () => openForm(name) },
        h('code', name), h('span.quiet.cut', summary)))),
    !matches().length && nothing('No command has these words.')));
}
