// Does it run, and where? If not: why, and what would help. Its console, what it uses, its history.
import { edit, moreFor } from '../actions/vm.js';
import { APPLIES, act, undelete } from '../actions/vms.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { consoleCard } from '../components/console.js';
import { displayCard } from '../components/display.js';
import { refusal, rejections } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { prose, sentence } from '../components/message.js';
import { figuresCard } from '../components/stats.js';
import { taskList } from '../components/tasks.js';
import { card, state } from '../components/widgets.js';
import { fullName, hostName, reference, tasks, vmReason, vmSince, vmState } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { asked } from '../data/query.js';
import { capital, duration } from '../lib/format.js';
import { link, listLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { facts } from './vm_details.js';

const HISTORY_MAX = 20;
const WITH_CONSOLE = ['starting', 'running', 'paused', 'stopping'];
const TROUBLE = { pending: 'Why it waits', failed: 'Why it has failed', unwell: 'Why it is not well' };

export function oneVm(tenant, name) {
  const wanted = { tenant, name };
  const { value: vm, failure } = asked('vm show', reference(wanted), { everyMs: 5000 });
  const title = fullName(wanted);
  if (!vm) return { title, content: [heading(wanted), failure && absent(wanted, failure)] };
  const underWay = tasks()?.filter(task => task.vm === name && task.tenant === tenant) ?? [];
  const isUp = WITH_CONSOLE.includes(vm.phase);
  return {
    title,
    content: [
      heading(vm, standing(vm), buttons(vm)),
      why(vm),
      underWay.length > 0 && card('Under way', null, taskList(underWay)),
      h('div.columns',
        h('div.stack', isUp ? [screenOrConsole(vm), figuresCard(vm)] : lastOutput(vm), history(vm)),
        h('div.stack', facts(vm))),
    ],
  };
}

/** The ids of VMs with a screen whose console was asked for. */
const shownByConsole = new Set();

function screenOrConsole(vm) {
  if (!vm.screen) return consoleCard(vm);
  const isConsole = shownByConsole.has(vm.id);
  const onclick = () => isConsole ? shownByConsole.delete(vm.id) : shownByConsole.add(vm.id);
  const other = h('button.plain.small', { key: 'other', onclick }, isConsole ? 'Show screen' : 'Show console');
  return isConsole ? consoleCard(vm, other) : displayCard(vm, other);
}

const heading = (vm, below = null, beside = null) => h('header.title',
  h('div', h('h1', h('a.quiet', { href: listLink() }, 'VMs'), h('span.slash', '/'), fullName(vm)), below), beside);

function standing(vm) {
  const host = hostName(vm.node);
  return h('p.standing', state(vmState(vm)),
    host && h('span', 'on ', h('a', { href: link(['vms'], { q: host }) }, host)),
    vmSince(vm) > 0 && h('span.quiet', `for ${duration(now() - vmSince(vm))}`),
    vm.reason && !TROUBLE[vmState(vm)] && h('span.quiet', '· ', prose(vm.reason)));
}

function buttons(vm) {
  const item = verb =>
    ({ title: capital(verb), note: `vm ${verb}`, danger: verb === 'delete', run: () => act(verb, [vm]) });
  const those = verbs => verbs.filter(verb => APPLIES[verb](vm)).map(item);
  return h('div.buttons',
    those(['start', 'resume', 'restart', 'stop']).map(({ title, run }) => changeButton(title, run)),
    changeButton('Change', () => edit(vm)),
    changeMenu('More', [...those(['pause', 'suspend']), ...moreFor(vm), ...those(['delete'])]));
}

function why(vm) {
  const title = TROUBLE[vmState(vm)];
  return title && h('section.notice.why', { class: vm.phase === 'pending' ? 'warn' : 'bad' },
    h('h2', title),
    h('p', sentence(vmReason(vm) || 'the cluster is choosing a host for it')),
    rejections(vm.rejected),
    vm.fix && h('p.help', h('span', h('b', 'What would help: '), prose(vm.fix)),
      changeButton('Change the VM', () => edit(vm), 'small')));
}

function lastOutput(vm) {
  const lines = asked('vm logs', { ...reference(vm), n: 20 }).value?.lines;
  // Without the sequences that move the cursor or choose colours.
  const text = lines?.join('\n').replace(/\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f]/g, '').trim();
  return text && card('What it printed last', null, h('pre.output', { tabindex: 0 }, text));
}

/** The stream knows who did it. What has left the stream, the VM itself still knows. */
function history(vm) {
  const answer = asked('event list', { vm: vm.name, tenant: vm.tenant, n: HISTORY_MAX }).value;
  const own = (vm.events ?? []).toReversed().map(event => ({ events: [event] }));
  const lines = answer?.events.length ? linesOfEvents(answer, HISTORY_MAX) : own;
  return answer && lines.length > 0 && card('History', null, eventList(lines.slice(0, HISTORY_MAX), { named: false }));
}

function absent(wanted, failure) {
  if (failure.code !== 'not_found') return refusal(failure);
  const deleted = asked('trash list').value?.vms.find(vm => fullName(vm) === fullName(wanted));
  const text = deleted ? 'This VM was deleted. It can still be taken back.' : 'There is no such VM.';
  const wayBack = deleted && changeButton('Undelete', () => undelete(deleted), 'small');
  return [h('div.notice.idle', h('p.help', text, wayBack)), history(wanted)];
}
