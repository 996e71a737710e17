// A drop-down menu of actions. The arrow keys move through it; Esc or a click outside closes it.
import { destroys } from '../data/commands.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';

/** @param {{title: string, run: () => void, disabled?: boolean, note?: string}[]} items */
export function menu(title, items, label = null) {
  return h('details.menu', { onkeydown, ontoggle: reveal, onfocusout: closeIfLeft },
    h('summary', { 'aria-label': label }, title, icon('down')),
    h('div', { onmousedown: event => event.preventDefault() }, items.map(item => h('button.plain', {
      key: item.title,
      class: destroys(item.note) && 'danger',
      disabled: item.disabled,
      onclick: event => {
        close(event.target.closest('details'));
        item.run();
      },
    }, h('span', item.title), item.note && h('code', item.note)))));
}

const reveal = ({ target }) => target.open && target.lastChild.scrollIntoView({ block: 'nearest' });

function close(details) {
  details.open = false;
  details.querySelector('summary').focus();
}

function closeIfLeft({ currentTarget, relatedTarget }) {
  if (!currentTarget.contains(relatedTarget)) currentTarget.open = false;
}

function onkeydown(event) {
  const details = event.currentTarget;
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) {
    details.open = true;
    const stops = [...details.querySelectorAll('summary, button:enabled')];
    stops.at((stops.indexOf(event.target) + step) % stops.length).focus();
  } else if (event.key === 'Escape' && details.open) {
    close(details);
  } else {
    return;
  }
  event.preventDefault();
}
