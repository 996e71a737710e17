// Which VMs are called so, have this label, state or host? Only the rows in view are in the document.
import { UPLOADS } from '../actions/files.js';
import { APPLIES, act } from '../actions/vms.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { icon } from '../components/icons.js';
import { labelLinks, labelTexts, nothing, state } from '../components/widgets.js';
import { fullName, hasMoreVms, hostName, hosts, vmReason, vmSince, vmState, vms } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { copiesOut } from '../data/issues.js';
import { operates } from '../data/permissions.js';
import { capital, count, duration, natural, number, size } from '../lib/format.js';
import { go, here, noteList, refine, vmLink } from '../lib/route.js';
import { found } from '../lib/search.js';
import { h, redraw } from '../lib/view.js';

const ROW_PX = 44;  // as in screens.css
const SPARE_ROWS = 8;
const ORDERS = {
  name: () => 0,  // they come in that order
  state: (a, b) => natural(a.state, b.state),
  host: (a, b) => natural(a.host, b.host),
  size: (a, b) => a.vm.memory_bytes - b.vm.memory_bytes || a.vm.vcpus - b.vm.vcpus,
  labels: null,
  since: (a, b) => vmSince(b.vm) - vmSince(a.vm),
};

const chosen = new Set();  // ids
let cursor = 0;
let indexed = { from: [], rows: [] };
let listed = { from: [], rows: [] };

const isSame = (a, b) => a.length === b.length && a.every((one, i) => one === b[i]);

function rowOf(vm) {
  const [word, host] = [vmState(vm), hostName(vm.node)];
  const exact = [word, host, ...labelTexts(vm.labels), copiesOut(vm).length ? 'degraded' : '']
    .map(one => one.toLowerCase());
  const text = [fullName(vm), ...exact, ...vm.nics.map(nic => nic.address)].join(' ');
  return { vm, state: word, host, exact, text };
}

function allRows() {
  const from = [vms(), hosts().map(host => host.name).join()];
  if (!isSame(from, indexed.from)) indexed = { from, rows: vms().map(rowOf) };
  return indexed.rows;
}

/** Those that the search finds, in the order that was asked for. */
function rows() {
  const { q = '', sort = 'name' } = here().query;
  const from = [allRows(), q, sort];
  if (!isSame(from, listed.from)) {
    if (q !== listed.from[1]) cursor = 0;
    const key = sort.replace('-', '');
    const sorted = found(q, allRows(), hosts().map(host => host.name))
      .sort(Object.hasOwn(ORDERS, key) && ORDERS[key] || ORDERS.name);
    listed = { from, rows: sort.startsWith('-') ? sorted.reverse() : sorted };
    cursor = Math.max(0, Math.min(cursor, sorted.length - 1));
  }
  return listed.rows;
}

export function vmList() {
  noteList();
  const shown = rows();
  const total = allRows().length;
  return {
    title: 'VMs',
    content: [
      h('header.title',
        h('h1', shown.length === total ? count(total, 'VM') : `${number(shown.length)} of ${count(total, 'VM')}`),
        h('div.buttons', stateFilters(), changeMenu('From a file', UPLOADS))),
      hasMoreVms() && h('p.quiet', 'These are the first ones. The command line lists all.'),
      h('div.card.vms', { key: 'vms' }, head(shown), shown.length ? body(shown)
        : nothing(total ? 'No VM has all of these words.' : 'There are no VMs yet.')),
    ],
  };
}

function stateFilters() {
  const counts = new Map();
  for (const row of allRows()) counts.set(row.state, (counts.get(row.state) ?? 0) + 1);
  const words = (here().query.q ?? '').split(/\s+/).filter(Boolean);
  const others = words.filter(word => !counts.has(word));
  return h('div.chips', [...counts].sort().map(([word, n]) => h('button.small', {
    key: word,
    'aria-pressed': words.includes(word),
    onclick: () => refine({ q: (words.includes(word) ? others : [...others, word]).join(' ') }),
  }, state(word), h('span.quiet', number(n)))));
}

/** What is chosen and hidden by the search is never acted on. */
function head(shown) {
  const picked = shown.map(row => row.vm).filter(vm => chosen.has(vm.id));
  const isAll = picked.length > 0 && picked.length === shown.length;
  const onchange = () => {
    chosen.clear();
    if (!isAll) shown.forEach(row => chosen.add(row.vm.id));
  };
  const button = verb => {
    const some = picked.filter(vm => APPLIES[verb](vm) && operates(vm.tenant));
    return changeButton(capital(verb), () => act(verb, some), `small ${verb === 'delete' ? 'danger' : ''}`,
      some.length > 0);
  };
  return h('div.row.head',
    h('label', h('input', {
      type: 'checkbox', 'aria-label': 'Choose all', checked: isAll, indeterminate: picked.length > 0 && !isAll,
      onchange,
    })),
    picked.length ? h('div.bulk', h('b', number(picked.length), h('span', ' chosen')), Object.keys(APPLIES)
      .filter(verb => !['pause', 'suspend', 'resume'].includes(verb) || picked.some(APPLIES[verb])).map(button))
      : Object.keys(ORDERS).map(columnTitle));
}

function columnTitle(key) {
  const { sort = 'name' } = here().query;
  if (!ORDERS[key]) return h('span', { class: `of-${key}` }, capital(key));
  return h('button.plain', { class: `of-${key}`, onclick: () => refine({ sort: sort === key ? `-${key}` : key }) },
    capital(key), sort === key && icon('down'), sort === `-${key}` && icon('up'));
}

function body(shown) {
  const top = document.getElementById('rows')?.getBoundingClientRect().top ?? 0;
  const inView = Math.ceil(innerHeight / ROW_PX) + 2 * SPARE_ROWS;
  const first = Math.max(0, Math.min(Math.floor(-top / ROW_PX) - SPARE_ROWS, shown.length - inView));
  return h('div.rows', {
    id: 'rows',
    role: 'grid',
    tabindex: 0,
    'aria-label': 'VMs',
    'aria-rowcount': shown.length,
    'aria-multiselectable': true,
    'aria-activedescendant': `vm-${shown[cursor].vm.id}`,
    style: { height: `${shown.length * ROW_PX}px`, paddingTop: `${first * ROW_PX}px` },
    mount: () => {
      addEventListener('scroll', redraw);
      return () => {
        removeEventListener('scroll', redraw);
        chosen.clear();
      };
    },
  }, shown.slice(first, first + inView).map((one, i) => row(one, first + i)));
}

const toggle = ({ id }) => chosen.delete(id) || chosen.add(id);

function row({ vm, state: word, host }, at) {
  const cell = (name, ...content) => h('span.cut', { role: 'gridcell', class: `of-${name}` }, ...content);
  const onclick = ({ target }) => {
    cursor = at;
    if (!target.closest('a, label') && getSelection().isCollapsed) go(vmLink(vm));
  };
  return h('div.row', {
    key: vm.id,
    id: `vm-${vm.id}`,
    role: 'row',
    class: at === cursor && 'cursor',
    'aria-rowindex': at + 1,
    'aria-selected': chosen.has(vm.id),
    onclick,
  }, h('label', { role: 'gridcell' }, h('input', {
    type: 'checkbox',
    tabindex: -1,
    'aria-label': `Choose ${fullName(vm)}`,
    checked: chosen.has(vm.id),
    onclick: () => toggle(vm),
  })),
  cell('name', h('a', { href: vmLink(vm), tabindex: -1 }, fullName(vm))),
  cell('state', state(word), word !== 'running' && h('small', { title: vmReason(vm) }, vmReason(vm))),
  cell('host', host),
  cell('size', `${count(vm.vcpus, 'vCPU')}, ${size(vm.memory_bytes)}`),
  cell('labels', labelLinks(vm.labels, -1)),
  cell('since', vmSince(vm) > 0 && duration(now() - vmSince(vm))));
}

/** Returns whether the key was one of the list's. `searching`: it was pressed in the search field. */
export function listKey({ key, target }, searching) {
  const list = document.getElementById('rows');
  if (!list) return false;
  const page = Math.floor(innerHeight / ROW_PX) - 5;
  const step = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: page, PageUp: -page, End: 1e9, Home: -1e9 }[key];
  if (key === 'Enter' && (searching || target === list)) {
    target.blur();
    go(vmLink(rows()[cursor].vm));
  } else if (searching ? key === 'ArrowDown' : step) {
    if (target === list) cursor = Math.max(0, Math.min(cursor + step, rows().length - 1));
    list.focus({ preventScroll: true });
    const top = list.getBoundingClientRect().top + cursor * ROW_PX;
    scrollBy(0, Math.min(0, top - 4 * ROW_PX) + Math.max(0, top + 3 * ROW_PX - innerHeight));
  } else if (target === list && (key === 'x' || key === ' ')) {
    toggle(rows()[cursor].vm);
  } else {
    return false;
  }
  return true;
}
