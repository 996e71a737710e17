// A card with a table of objects. A long table gets a filter and pages, whose state is in the URL.
import { searchVms } from '../data/vm_search.js';
import { number } from '../lib/format.js';
import { currentRoute, updateQuery } from '../lib/route.js';
import { h } from '../lib/view.js';
import { actionButton, changeMenu } from './buttons.js';
import { errorNotice } from './error_notice.js';
import { card, emptyNote } from './widgets.js';

const PAGE_SIZE = 20;

/**
 * @typedef {object} Table
 * @property {string} title
 * @property {Object<string, (item: any) => any>} columns  renders each column's cell
 * @property {(item: any) => string} nameOf                identifies an item
 * @property {(item: any) => object[]} [actions]           the items of a row's menu
 * @property {object[]} [add]                              the actions in the card's header
 * @property {any} [empty]                                 shown if there are no items
 * @property {boolean} [hasFilter]                        false if the screen has its own filter
 * @property {number} [pageSize]
 */

function viewOf({ title, pageSize = PAGE_SIZE }) {
  const id = title.toLowerCase().replaceAll(' ', '_');
  const { query } = currentRoute();
  return { id, pageSize, filter: query[id] ?? '', offset: Math.max(0, parseInt(query[`${id}_from`]) || 0) };
}

/**
 * Shows the items of a query, and filters them in the browser.
 *
 * @param {Table} table
 * @param {{value: any, failure?: any}} entry
 * @param {(value: any) => object[]} itemsOf
 */
export function listCard(table, { value, failure }, itemsOf) {
  const { filter, offset, pageSize } = viewOf(table);
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = item => words.every(word => `${table.nameOf(item)} ${textOf(item)}`.toLowerCase().includes(word));
  const all = value && itemsOf(value).filter(matches);
  return tableCard(table, all?.slice(offset, offset + pageSize), all?.length, failure,
    value?.truncated && emptyNote('This list is too long to be shown whole.'));
}

/** Returns the strings in an item, except for random ids, in which almost any digit would match. */
function textOf(value) {
  if (value instanceof Object) return Object.values(value).map(textOf).join(' ');
  return typeof value === 'string' && !/^[0-9a-f-]{32,}$/.test(value) ? value : '';
}

const lastPages = new Map();

/** Shows the VMs that match `terms`; the node filters them. `rowsOf` can turn a VM into several rows. */
export function vmCard(table, { terms = '', fields, everyMs = 30000, rowsOf = vm => [vm] }) {
  const { id, filter, offset } = viewOf(table);
  const { value, failure } = searchVms(`${terms} ${filter}`, { fields, offset, limit: PAGE_SIZE }, { everyMs });
  if (value) lastPages.set(id, { terms, value });
  const page = lastPages.get(id)?.terms === terms ? lastPages.get(id).value : null;  // stays while the next one loads
  return tableCard(table, page?.vms.flatMap(rowsOf), page?.matching, failure);
}

function tableCard(table, items, count, failure, note = null) {
  const { title, add = [], empty = 'None.', hasFilter = true } = table;
  const { id, filter, offset, pageSize } = viewOf(table);
  const isLong = count > pageSize || offset > 0;
  const header = [
    hasFilter && (isLong || filter) && h('input.filter', {
      type: 'search',
      'aria-label': `Filter ${title}`,
      placeholder: 'Filter',
      value: filter,
      oninput: ({ target }) => updateQuery({ [id]: target.value, [`${id}_from`]: '' }),
    }),
    add.length > 1 ? changeMenu('Add', add, `Add to ${title}`) : add.map(one => actionButton(one)),
  ];
  const content = () => items.length ? tableView(table, items) : emptyNote(isLong || filter ? 'No matches.' : empty);
  return card(title, header, failure && errorNotice(failure),
    items ? content() : !failure && emptyNote('Loading…'), isLong && pager(viewOf(table), count ?? 0), note);
}

/** Omits columns that are empty in all rows. */
export function tableView({ columns, nameOf, actions = null }, items) {
  const menus = items.map(item => actions && changeMenu('Actions', actions(item), `Actions for ${nameOf(item)}`));
  const hasMenus = menus.some(Boolean);
  const shown = Object.entries(columns)
    .map(([title, cell]) => ({ title, cells: items.map(one => h('div', cell(one))) }))
    .filter(({ cells }) => cells.some(cell => cell.children.length));
  return h('table.list',
    h('thead', h('tr', shown.map(({ title }) => h('th', title)), hasMenus && h('td'))),
    h('tbody', items.map((item, i) => h('tr', { key: item.id ?? nameOf(item) },
      shown.map(({ title, cells }) => h('td', { key: title, 'data-title': title }, cells[i])),
      hasMenus && h('td.actions', menus[i])))));
}

function pager({ id, offset, pageSize }, count) {
  const button = (title, to, isPossible) => h('button.plain.small',
    { disabled: !isPossible, onclick: () => updateQuery({ [`${id}_from`]: Math.max(0, to) }) }, title);
  const end = Math.min(count, offset + pageSize);
  return h('footer.pager', h('small', offset < end && `${number(offset + 1)} to ${number(end)} of ${number(count)}`),
    button('Previous', Math.min(offset, count) - pageSize, offset > 0), button('Next', end, end < count));
}
