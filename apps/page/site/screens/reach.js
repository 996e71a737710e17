// The card that answers "can A reach B?". The question is in the URL, and the answer follows changes of the rules.
import { commandBox } from '../components/command_box.js';
import { errorNotice } from '../components/error_notice.js';
import { messageView } from '../components/message.js';
import { badge, card } from '../components/widgets.js';
import { matchingVms } from '../data/choices.js';
import { fullName } from '../data/cluster.js';
import { commandLine } from '../data/commands.js';
import { homeTenant } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { currentRoute, updateQuery } from '../lib/route.js';
import { h } from '../lib/view.js';

const FIELDS = {
  from: ['From', 'VM or address'],
  to: ['To', 'VM or address'],
  port: ['Port', '443, 53/udp, or empty for ping'],
};

/** What the user has typed since the question was last asked. */
let draft = {};

const isAddress = text => /^[\d.]+$|:/.test(text) && /[.:]/.test(text);

/** As on the command line, a destination without a tenant is in the tenant of the source. */
function requestOf({ from, to, port = '' }) {
  const vm = isAddress(from) ? to : from;
  const tenant = vm.includes('/') ? {} : homeTenant('viewer');
  const inbound = port ? `:${port}` : to.split('/').at(-1);
  if (isAddress(from)) return { name: to, ...tenant, reach: inbound, from_address: from };
  return { name: from, ...tenant, reach: port ? `${to.includes(':') ? `[${to}]` : to}:${port}` : to };
}

function field(name, values) {
  const [label, placeholder] = FIELDS[name];
  const id = `reach-${name}`;
  const suggests = name !== 'port' && name in draft;
  const nameOf = vm => name === 'to' && values.from?.includes('/') ? `${vm.tenant}/${vm.name}` : fullName(vm);
  return h('div.field', h('label', { for: id }, label),
    h('input', {
      id,
      placeholder,
      value: values[name] ?? '',
      required: name !== 'port',
      autocomplete: 'off',
      autocapitalize: 'off',
      list: suggests && `${id}-list`,
      oninput: ({ target }) => { draft[name] = target.value; },
    }),
    suggests && h('datalist', { id: `${id}-list` }, matchingVms(draft[name]).map(vm => h('option', nameOf(vm)))));
}

export function reachCard() {
  const { query } = currentRoute();
  const values = { ...query, ...draft };
  const onsubmit = event => {
    event.preventDefault();
    updateQuery(Object.fromEntries(Object.entries(draft).map(([name, text]) => [name, text.trim()])));
    draft = {};
  };
  return card('Can A reach B?', null,
    h('form.reach', { onsubmit, mount: () => () => { draft = {}; } },
      Object.keys(FIELDS).map(name => field(name, values)), h('button', 'Check')),
    query.from && query.to && answer(requestOf({ from: query.from, to: query.to, port: query.port })));
}

function answer(request) {
  const { value, failure } = cachedQuery('vm explain', request);
  if (failure) return errorNotice(failure);
  if (!value) return h('div.notice.idle', 'Checking…');
  return h('div.notice', { class: value.allowed ? 'good' : 'warn', role: 'status' },
    h('h3', value.allowed ? badge('good', 'check', 'Yes') : badge('warn', 'blocked', 'No')),
    value.lines.map(line => h('p', messageView(line))),
    commandBox(commandLine('vm explain', request)));
}
