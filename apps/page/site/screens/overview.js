// Is everything all right? May one host fail? What needs me? What happened last?
import { openCreate } from '../actions/create.js';
import { changeButton } from '../components/buttons.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { icon } from '../components/icons.js';
import { prose } from '../components/message.js';
import { taskList } from '../components/tasks.js';
import { card, mark, meter, state } from '../components/widgets.js';
import { hostName, hosts, status, tasks, vmState, vms } from '../data/cluster.js';
import { trouble } from '../data/connection.js';
import { forecastText, needs } from '../data/issues.js';
import { asked } from '../data/query.js';
import { count, number, size, sizeOf, some } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';

const EVENTS_MAX = 200;
const HOSTS_MAX = 8;
const NEEDS_MAX = 12;

export function overview() {
  const all = vms();
  const nodes = hosts();
  const events = asked('event list', { n: EVENTS_MAX }).value;
  const underWay = tasks()?.filter(task => !task.part_of) ?? [];
  const open = needs(all, nodes, asked('policy list').value?.policies ?? []);
  return {
    title: 'Overview',
    content: [
      h('header.title', headline(all, open)),
      h('div.tiles', mayOneFail(nodes), vmsTile(all), roomTile(nodes)),
      open.length > 0 && card('What needs you', open.length > NEEDS_MAX && h('small', `the first ${NEEDS_MAX}`),
        h('ul.needs', open.slice(0, NEEDS_MAX).map(need))),
      underWay.length > 0 && card('Under way', null, taskList(underWay)),
      card('Hosts', h('a', { href: '#/hosts' }, 'All hosts'), hostTable(nodes)),
      events && card('Last events', h('a', { href: '#/activity' }, 'All activity'),
        eventList(linesOfEvents(events, EVENTS_MAX).slice(0, 6))),
    ],
  };
}

function headline(all, open) {
  if (trouble()) return h('h1', mark('idle', 'waits', 'How things are now is not known'));
  if (open.length) {
    const tone = open.every(({ state: word }) => word === 'pending') ? 'warn' : 'bad';
    return h('h1', mark(tone, 'alarm', `${count(open.length, 'thing needs', 'things need')} you`));
  }
  const hasReserve = status()?.one_host?.ok !== false;
  if (all.length) return h('h1', mark('good', 'fine', hasReserve ? 'Everything is all right' : 'Nothing is wrong now'));
  return [h('h1', mark('good', 'fine', 'Ready for the first VM')), changeButton('Create one', () => openCreate())];
}

const tile = (href, question, answer, detail) =>
  h('a.card.tile', { href }, h('small', question), h('b', answer), h('span.quiet', detail));

function mayOneFail(nodes) {
  const reserve = status()?.one_host;
  const answer = (...rest) => tile('#/hosts', 'May one host fail?', ...rest);
  if (nodes.length === 1) return answer(mark('idle', 'barred', 'No'), 'there is only one');
  if (!reserve?.nodes.length) return answer('Not known yet', '');
  if (reserve.ok) return answer(mark('good', 'fine', 'Yes'), 'its VMs would start on the others');
  const needed = reserve.nodes.filter(one => !one.ok);
  if (needed.some(one => !one.majority)) return answer(mark('bad', 'alarm', 'No'), 'no majority would be left');
  const names = needed.length === nodes.length ? 'any of them' : some(needed.map(one => hostName(one.node)), 2, 'or');
  return answer(mark('warn', 'alarm', 'Some VMs would wait'), `without ${names}`);
}

function vmsTile(all) {
  const counts = new Map([['running', 0]]);
  for (const vm of all) counts.set(vmState(vm), (counts.get(vmState(vm)) ?? 0) + 1);
  const [running, ...others] = [...counts].map(([word, n]) => `${number(n)} ${word}`);
  return tile('#/vms', 'VMs', running, others.join(', ') || (all.length ? 'all of them' : 'none yet'));
}

/** Only hosts that take VMs have room. */
export function room(nodes) {
  const free = key => nodes.filter(host => host.state === 'ready')
    .map(host => Math.max(0, host.capacity[key] - host.allocated[key]));
  const total = key => free(key).reduce((a, b) => a + b, 0);
  return { memory: total('memory_bytes'), vcpus: total('vcpus'), largest: Math.max(0, ...free('memory_bytes')) };
}

function roomTile(nodes) {
  const { memory, vcpus, largest } = room(nodes);
  return tile('#/hosts', 'Room for more', size(memory),
    `${count(vcpus, 'vCPU')}; at most ${size(largest)} on one host`);
}

const need = ({ state: word, name, text, href }) => h('li', h('a', { href },
  state(word), h('b.cut', name), h('span.quiet', prose(text.replaceAll('`', ''))), icon('right')));

function hostTable(nodes) {
  const isFine = host => Number(host.state === 'ready' && host.ifItFailed?.ok !== false);
  const shown = nodes.length > HOSTS_MAX ? nodes.toSorted((a, b) => isFine(a) - isFine(b)).slice(0, HOSTS_MAX) : nodes;
  return h('table.hosts',
    h('tr', ['Host', 'State', 'vCPUs', 'Memory', 'If it failed now'].map(title => h('th', title))),
    shown.map(({ id, name, state: word, allocated, capacity, ifItFailed }) => h('tr', { key: id },
      h('td', h('a', { href: link(['vms'], { q: name }) }, name)),
      h('td', state(word)),
      h('td', meter('vCPUs', allocated.vcpus, capacity.vcpus, `${allocated.vcpus} of ${capacity.vcpus}`)),
      h('td', meter('Memory', allocated.memory_bytes, capacity.memory_bytes,
        sizeOf(allocated.memory_bytes, capacity.memory_bytes))),
      h('td', { class: ifItFailed?.ok && 'quiet' }, ifItFailed && forecastText(ifItFailed)))));
}
