// The VM list, with search, sorting and bulk actions. Only the visible rows are rendered, so it stays fast with
// thousands of VMs.
import { UPLOAD_ITEMS } from '../actions/files.js';
import { APPLIES, runVmAction } from '../actions/vms.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { icon } from '../components/icons.js';
import { emptyNote, labelLinks, labelTexts, stateBadge } from '../components/widgets.js';
import { fullName, hasMoreVms, nodeName, nodes, vmReason, vmSince, vmState, vms } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { outdatedReplicas } from '../data/issues.js';
import { isOperator } from '../data/permissions.js';
import { capitalize, duration, naturalCompare, number, plural, size } from '../lib/format.js';
import { currentRoute, navigate, rememberListLink, updateQuery, vmLink } from '../lib/route.js';
import { searchRows } from '../lib/search.js';
import { h, redraw } from '../lib/view.js';

const ROW_PX = 44;  // must match the row height in screens.css
const SPARE_ROWS = 8;
const ORDERS = {
  name: () => 0,  // the VMs are already sorted by name
  state: (a, b) => naturalCompare(a.state, b.state),
  node: (a, b) => naturalCompare(a.node, b.node),
  size: (a, b) => a.vm.memory_bytes - b.vm.memory_bytes || a.vm.vcpus - b.vm.vcpus,
  labels: null,
  since: (a, b) => vmSince(b.vm) - vmSince(a.vm),
};

const selected = new Set();  // the ids of the selected VMs
let cursor = 0;
let indexed = { from: [], rows: [] };
let listed = { from: [], rows: [] };

const isSame = (a, b) => a.length === b.length && a.every((one, i) => one === b[i]);

function rowOf(vm) {
  const [state, node] = [vmState(vm), nodeName(vm.node)];
  const exact = [state, node, ...labelTexts(vm.labels), outdatedReplicas(vm).length ? 'degraded' : '']
    .map(one => one.toLowerCase());
  if (state === 'unhealthy') exact.push(vm.health.state);  // bookmarks may search for the API's name of this state
  const text = [fullName(vm), ...exact, ...vm.nics.map(nic => nic.address), ...vm.reported_addresses]
    .join(' ');
  return { vm, state, node, exact, text };
}

function allRows() {
  const from = [vms(), nodes().map(node => node.name).join()];
  if (!isSame(from, indexed.from)) indexed = { from, rows: vms().map(rowOf) };
  return indexed.rows;
}

/** Returns the rows that match the search, in the selected sort order. */
function rows() {
  const { q = '', sort = 'name' } = currentRoute().query;
  const from = [allRows(), q, sort];
  if (!isSame(from, listed.from)) {
    if (q !== listed.from[1]) cursor = 0;
    const key = sort.replace('-', '');
    const sorted = searchRows(q, allRows(), nodes().map(node => node.name))
      .sort(Object.hasOwn(ORDERS, key) && ORDERS[key] || ORDERS.name);
    listed = { from, rows: sort.startsWith('-') ? sorted.reverse() : sorted };
    cursor = Math.max(0, Math.min(cursor, sorted.length - 1));
  }
  return listed.rows;
}

export function vmList() {
  rememberListLink();
  const shown = rows();
  const total = allRows().length;
  return {
    title: 'VMs',
    content: [
      h('header.title',
        h('h1', shown.length === total ? plural(total, 'VM') : `${number(shown.length)} of ${plural(total, 'VM')}`),
        h('div.buttons', stateFilters(), changeMenu('Upload', UPLOAD_ITEMS))),
      hasMoreVms() && h('p.muted', 'The list is truncated. Use the command line to see all VMs.'),
      h('div.card.vms', { key: 'vms' }, head(shown), shown.length ? body(shown)
        : emptyNote(total ? 'No VMs match your search.' : 'There are no VMs yet.')),
    ],
  };
}

function stateFilters() {
  const counts = new Map();
  for (const row of allRows()) counts.set(row.state, (counts.get(row.state) ?? 0) + 1);
  const words = (currentRoute().query.q ?? '').split(/\s+/).filter(Boolean);
  const others = words.filter(term => !counts.has(term));
  return h('div.chips', [...counts].sort().map(([term, n]) => h('button.small', {
    key: term,
    'aria-pressed': words.includes(term),
    onclick: () => updateQuery({ q: (words.includes(term) ? others : [...others, term]).join(' ') }),
  }, stateBadge(term), h('span.muted', number(n)))));
}

/** Renders the header row. Bulk actions skip selected VMs that the search currently hides. */
function head(shown) {
  const targets = shown.map(row => row.vm).filter(vm => selected.has(vm.id));
  const isAll = targets.length > 0 && targets.length === shown.length;
  const onchange = () => {
    selected.clear();
    if (!isAll) shown.forEach(row => selected.add(row.vm.id));
  };
  const button = verb => {
    const applicable = targets.filter(vm => APPLIES[verb](vm) && isOperator(vm.tenant));
    return changeButton(capitalize(verb), () => runVmAction(verb, applicable),
      `small ${verb === 'delete' ? 'danger' : ''}`, applicable.length > 0);
  };
  return h('div.row.head',
    h('label', h('input', {
      type: 'checkbox', 'aria-label': 'Select all', checked: isAll, indeterminate: targets.length > 0 && !isAll,
      onchange,
    })),
    targets.length ? h('div.bulk', h('b', number(targets.length), h('span', ' selected')), Object.keys(APPLIES)
      .filter(verb => !['pause', 'suspend', 'resume'].includes(verb) || targets.some(APPLIES[verb])).map(button))
      : Object.keys(ORDERS).map(columnTitle));
}

function columnTitle(key) {
  const { sort = 'name' } = currentRoute().query;
  if (!ORDERS[key]) return h('span', { class: `col-${key}` }, capitalize(key));
  const onclick = () => updateQuery({ sort: sort === key ? `-${key}` : key });
  return h('button.plain', { class: `col-${key}`, onclick },
    capitalize(key), sort === key && icon('down'), sort === `-${key}` && icon('up'));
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
        selected.clear();
      };
    },
  }, shown.slice(first, first + inView).map((one, i) => row(one, first + i)));
}

const toggle = ({ id }) => selected.delete(id) || selected.add(id);

function row({ vm, state, node }, at) {
  const cell = (name, ...content) => h('span.truncate', { role: 'gridcell', class: `col-${name}` }, ...content);
  const onclick = ({ target }) => {
    cursor = at;
    if (!target.closest('a, label') && getSelection().isCollapsed) navigate(vmLink(vm));
  };
  return h('div.row', {
    key: vm.id,
    id: `vm-${vm.id}`,
    role: 'row',
    class: at === cursor && 'cursor',
    'aria-rowindex': at + 1,
    'aria-selected': selected.has(vm.id),
    onclick,
  }, h('label', { role: 'gridcell' }, h('input', {
    type: 'checkbox',
    tabindex: -1,
    'aria-label': `Select ${fullName(vm)}`,
    checked: selected.has(vm.id),
    onclick: () => toggle(vm),
  })),
  cell('name', h('a', { href: vmLink(vm), tabindex: -1 }, fullName(vm))),
  cell('state', stateBadge(state), state !== 'running' && h('small', { title: vmReason(vm) }, vmReason(vm))),
  cell('node', node),
  cell('size', `${plural(vm.vcpus, 'vCPU')}, ${size(vm.memory_bytes)}`),
  cell('labels', labelLinks(vm.labels, -1)),
  cell('since', vmSince(vm) > 0 && duration(now() - vmSince(vm))));
}

/** Handles a key press for the list, and returns true if it used the key. `searching` is true in the search field. */
export function listKey({ key, target }, searching) {
  const list = document.getElementById('rows');
  if (!list) return false;
  const page = Math.floor(innerHeight / ROW_PX) - 5;
  const step = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: page, PageUp: -page, End: 1e9, Home: -1e9 }[key];
  if (key === 'Enter' && (searching || target === list)) {
    target.blur();
    navigate(vmLink(rows()[cursor].vm));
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
