// The VM list, with search, sorting and bulk actions. Only the visible rows are fetched and rendered, so its cost does
// not grow with the number of VMs. The exception is a column that the node cannot sort by (vm_columns.js).
import { APPLIES, runVmAction } from '../actions/vms.js';
import { actionButton, changeButton, taskAction } from '../components/buttons.js';
import { errorNotice } from '../components/error_notice.js';
import { icon } from '../components/icons.js';
import { emptyNote, stateBadge } from '../components/widgets.js';
import { fullName } from '../data/cluster.js';
import { destroys } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { isOperator } from '../data/permissions.js';
import { allMatches, searchVms, totalOf } from '../data/vm_search.js';
import { capitalize, number, plural } from '../lib/format.js';
import { currentRoute, navigate, rememberListLink, updateQuery, vmLink } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';
import { openImport } from '../tasks/index.js';
import { COLUMNS, columnData, sortedBy } from './vm_columns.js';

const ROW_PX = 44;  // must match the row height in screens.css
const SPARE_ROWS = 8;
const PENDING_KEYS_MAX = 50;
const WINDOW_STEP = 32;  // scrolling by this many rows fetches the next window
const LIVE_SORT_MAX = 1000;  // more VMs than this are fetched for sorting every 30 s, and not after every change
const NODE_ORDERS = ['name', 'state', 'node', 'size', 'since'];
const ACTION_FIELDS = 'id,name,tenant,desired,phase,backend';
const ROW_FIELDS =
  `${ACTION_FIELDS},phase_ms,node,reason,vcpus,memory_bytes,disk_bytes,labels,health,nics,reported_addresses`;

const selected = new Set();  // the ids of the selected VMs
let isSelectingAll = false;  // all matches are selected as soon as they have been fetched
let selectionNumber = 0;     // each selection fetches its own matches, because earlier ones may be out of date
let cursor = 0;
let pendingKeys = [];        // keys that wait for the rows to which they apply
let search = '';
/** The latest response, which stays on the screen while the next one loads. */
let shown = { search: '', offset: 0, vms: [], matching: 0, states: null };
let data = { usage: null, coverage: null };
let isSorting = false;

function visibleRows() {
  const top = document.getElementById('rows')?.getBoundingClientRect().top ?? 0;
  const count = Math.ceil(innerHeight / ROW_PX) + 2 * SPARE_ROWS;
  return { first: Math.max(0, Math.min(Math.floor(-top / ROW_PX) - SPARE_ROWS, shown.matching - count)), count };
}

/** Fetches the window around the visible rows. Returns the error, if there is one. */
export function fetchWindow() {
  const { q = '', sort = '' } = currentRoute().query;
  if (q !== search) resetSelection();
  search = q;
  const { first, count } = visibleRows();
  const offset = first - first % WINDOW_STEP;
  const column = sort.replace('-', '');
  const reverse = sort !== column;
  const isSortedHere = Boolean(COLUMNS[column]?.rank);
  const order = NODE_ORDERS.includes(column) && { sort: column, reverse };
  const range = { offset: isSortedHere ? 0 : offset, limit: count + WINDOW_STEP };
  const { value, failure } = searchVms(q, { fields: ROW_FIELDS, ...range, ...order });
  if (value) data = columnData(value.states);
  const all = isSortedHere && value &&
    (value.truncated ? allMatches(q, ROW_FIELDS, { isCostly: value.matching > LIVE_SORT_MAX }) : value.vms);
  isSorting = isSortedHere && !all;
  if (all) {
    const vms = sortedBy(COLUMNS[column], reverse, all, data);
    shown = { ...value, vms, matching: vms.length, search: q, offset: 0 };
  } else if (value && !(isSorting && shown.states)) {
    shown = { ...value, search: q, offset: range.offset };
  }
  cursor = Math.max(0, Math.min(cursor, shown.matching - 1));
  return failure;
}

function resetSelection() {
  selected.clear();
  [cursor, isSelectingAll, pendingKeys] = [0, false, []];
}

/** Returns the selected VMs as they are now, or null while they are loading. */
function selectedVms() {
  const isSelected = vm => selected.has(vm.id);
  if (!selected.size && !isSelectingAll) selectionNumber++;
  const inWindow = shown.vms.filter(isSelected);
  if (inWindow.length === selected.size && !isSelectingAll) return inWindow;
  const all = allMatches(search, ACTION_FIELDS, { version: selectionNumber });
  if (all && isSelectingAll) {
    all.forEach(vm => selected.add(vm.id));
    isSelectingAll = false;
  }
  return all?.filter(isSelected) ?? null;
}

export function vmList() {
  rememberListLink();
  const failure = fetchWindow();
  runPendingKeys();
  const problem = failure && !outage() && errorNotice(failure);
  if (!shown.states) return { title: 'VMs', content: problem };
  const { matching } = shown;
  const total = totalOf(shown);
  return {
    title: 'VMs',
    content: [
      h('header.title',
        h('h1', matching === total ? plural(total, 'VM') : `${number(matching)} of ${plural(total, 'VM')}`),
        !outage() && stateFilters(),
        actionButton(taskAction('Import a VM', 'vm import', ['operator'], openImport))),
      problem,
      h('div.card.vms', { key: 'vms' }, head(), matching ? body()
        : emptyNote(total ? 'No VMs match your search.' : 'There are no VMs yet.')),
    ],
  };
}

function stateFilters() {
  const words = search.split(/\s+/).filter(Boolean);
  const others = words.filter(term => !shown.states.some(({ state }) => state === term));
  return h('div.chips', shown.states.map(({ state, count }) => h('button.small', {
    key: state,
    'aria-pressed': words.includes(state),
    onclick: () => updateQuery({ q: (words.includes(state) ? others : [...others, state]).join(' ') }),
  }, stateBadge(state), h('span.muted', number(count)))));
}

function head() {
  const targets = selectedVms();
  const isAll = targets?.length > 0 && targets.length === shown.matching;
  const onchange = () => {
    selected.clear();
    selectionNumber++;
    isSelectingAll = !isAll;
  };
  const button = verb => {
    const applicable = targets.filter(vm => APPLIES[verb](vm) && isOperator(vm.tenant));
    return changeButton(capitalize(verb), () => runVmAction(verb, applicable),
      `small ${destroys(`vm ${verb}`) ? 'danger' : ''}`, applicable.length > 0);
  };
  const bulkActions = () => h('div.bulk', h('b', number(targets.length), h('span', ' selected')), Object.keys(APPLIES)
    .filter(verb => !['pause', 'suspend', 'resume'].includes(verb) || targets.some(APPLIES[verb])).map(button));
  return h('div.row.head',
    h('label', h('input', {
      type: 'checkbox', 'aria-label': 'Select all', checked: isAll, indeterminate: targets?.length !== 0 && !isAll,
      onchange,
    })),
    !targets ? h('div.bulk', 'Selecting…') : targets.length ? bulkActions() : Object.entries(COLUMNS).map(columnTitle));
}

function columnTitle([key, { title, isDescending = false }]) {
  const { sort = 'name' } = currentRoute().query;
  if (key === 'labels') return h('span', { class: `col-${key}` }, title);
  const onclick = () => updateQuery({ sort: sort === key ? `-${key}` : key });
  const mark = isSorting ? 'spinner' : (sort === key) === isDescending ? 'up' : 'down';
  return h('button.plain', { class: `col-${key}`, onclick }, title, [key, `-${key}`].includes(sort) && icon(mark));
}

function body() {
  const { first, count } = visibleRows();
  const from = Math.max(first, shown.offset);
  const vms = shown.vms.slice(from - shown.offset, Math.max(0, first + count - shown.offset));
  return h('div.rows', {
    id: 'rows',
    role: 'grid',
    tabindex: 0,
    'aria-label': 'VMs',
    'aria-rowcount': shown.matching,
    'aria-multiselectable': true,
    'aria-activedescendant': vms[cursor - from] && `vm-${vms[cursor - from].id}`,
    style: { height: `${shown.matching * ROW_PX}px`, paddingTop: `${Math.min(from, shown.matching) * ROW_PX}px` },
    mount: () => {
      addEventListener('scroll', redraw);
      return () => {
        removeEventListener('scroll', redraw);
        selected.clear();
        pendingKeys = [];
      };
    },
  }, vms.map((vm, i) => row(vm, from + i)));
}

const toggle = ({ id }) => selected.delete(id) || selected.add(id);

function row(vm, at) {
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
  }, h('span.select', { role: 'gridcell' }, h('label', h('input', {
    type: 'checkbox',
    tabindex: -1,
    'aria-label': `Select ${fullName(vm)}`,
    checked: selected.has(vm.id),
    onclick: () => toggle(vm),
  }))),
  Object.entries(COLUMNS).map(([key, { cell }]) =>
    h('span.truncate', { role: 'gridcell', class: `col-${key}` }, cell(vm, data))));
}

/** Returns the number of rows by which a key moves the cursor, or undefined. */
function stepOf(key) {
  const page = Math.floor(innerHeight / ROW_PX) - 5;
  return { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: page, PageUp: -page, End: 1e9, Home: -1e9 }[key];
}

function scrollToCursor() {
  const top = (document.getElementById('rows')?.getBoundingClientRect().top ?? 0) + cursor * ROW_PX;
  scrollBy(0, Math.min(0, top - 4 * ROW_PX) + Math.max(0, top + 3 * ROW_PX - innerHeight));
}

function runPendingKeys() {
  for (; pendingKeys.length && shown.search === search; pendingKeys.shift()) {
    const [key] = pendingKeys;
    const vm = shown.vms[cursor - shown.offset];
    if (stepOf(key)) {
      cursor = Math.max(0, Math.min(cursor + stepOf(key), shown.matching - 1));
      queueMicrotask(scrollToCursor);  // after this redraw
    } else if (vm && key === 'Enter') {
      document.getElementById('search').blur();
      navigate(vmLink(vm));
    } else if (vm) {
      toggle(vm);
    } else if (shown.matching) {
      queueMicrotask(scrollToCursor);  // which fetches the row
      return;
    }
  }
}

/** Handles a key press for the list, and returns true if it used the key. `searching` is true in the search field. */
export function listKey({ key, target }, searching) {
  if (currentRoute().path[0] !== 'vms') return false;
  const list = document.getElementById('rows');
  const isMove = searching ? key === 'ArrowDown' : Boolean(stepOf(key));
  const isForRow = searching ? key === 'Enter' : target === list && ['Enter', 'x', ' '].includes(key);
  if (isMove) list?.focus({ preventScroll: true });
  if ((isForRow || (isMove && target === list)) && pendingKeys.length < PENDING_KEYS_MAX) pendingKeys.push(key);
  return isMove || isForRow;
}
