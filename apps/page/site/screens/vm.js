// The screen for a single VM: its state and node, the reason and a fix if it is not running, and its console,
// statistics and history.
import { vmMenuItems } from '../actions/vm.js';
import { edit } from '../actions/vm_form.js';
import { APPLIES, newestDeletedFirst, runVmAction, undelete } from '../actions/vms.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { consoleCard } from '../components/console.js';
import { closeAllDialogs, hasDialog } from '../components/dialog.js';
import { displayCard } from '../components/display.js';
import { errorNotice, rejections } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { objectHeading } from '../components/heading.js';
import { messageView, sentenceView } from '../components/message.js';
import { vmStatsCard } from '../components/stats.js';
import { taskCard } from '../components/tasks.js';
import { toast } from '../components/toasts.js';
import { card, stateBadge } from '../components/widgets.js';
import { NAME_REUSED } from '../data/api.js';
import { fullName, nodeName, tasks, vmParams, vmReason, vmSince, vmState } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { cachedQuery } from '../data/query.js';
import { capitalize, duration } from '../lib/format.js';
import { link, listLink, nodeLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { vmDetails } from './vm_details.js';

const HISTORY_MAX = 20;
const WITH_CONSOLE = ['starting', 'running', 'paused', 'stopping'];
const PROBLEM_TITLES = {
  pending: 'Why this VM is waiting',
  failed: 'Why this VM failed',
  unhealthy: 'Why this VM is unhealthy',
};

let lastShown = null;

/** The forms of this screen name their VM, so they would change the one that has taken its name. */
function closeFormsOfOtherVm(vm) {
  const isAnother = lastShown && fullName(lastShown) === fullName(vm) && lastShown.id !== vm.id;
  lastShown = vm;
  if (!isAnother || !hasDialog()) return;
  closeAllDialogs();
  toast(() => errorNotice({ message: NAME_REUSED }), { persistent: true });
}

export function vmScreen(tenant, name) {
  const wanted = { tenant, name };
  const { value: vm, failure } = cachedQuery('vm show', vmParams(wanted), { everyMs: 5000 });
  const title = fullName(wanted);
  if (!vm) return { title, content: [heading(wanted), failure && notFound(wanted, failure)] };
  closeFormsOfOtherVm(vm);
  const isUp = WITH_CONSOLE.includes(vm.phase);
  return {
    title,
    content: [
      heading(vm, statusLine(vm), buttons(vm)),
      diagnosis(vm),
      taskCard(tasks()?.filter(task => task.vm === name && task.tenant === tenant)),
      h('div.columns',
        h('div.stack', isUp ? [screenOrConsole(vm), vmStatsCard(vm)] : lastOutput(vm), history(vm)),
        h('div.stack', vmDetails(vm))),
    ],
  };
}

/** The ids of VMs that have a graphical screen, but for which the user has switched to the console. */
const showsConsole = new Set();

function screenOrConsole(vm) {
  if (!vm.screen) return consoleCard(vm);
  const isConsole = showsConsole.has(vm.id);
  const onclick = () => isConsole ? showsConsole.delete(vm.id) : showsConsole.add(vm.id);
  const switchButton = h('button.plain.small', { key: 'switch', onclick }, isConsole ? 'Show screen' : 'Show console');
  return isConsole ? consoleCard(vm, switchButton) : displayCard(vm, switchButton);
}

const heading = (vm, subtitle = null, actions = null) =>
  objectHeading({ title: 'VMs', href: listLink() }, fullName(vm), subtitle, actions);

function statusLine(vm) {
  const node = nodeName(vm.node);
  return h('p.subtitle', stateBadge(vmState(vm)),
    node && h('span', 'on ', h('a', { href: nodeLink(node) }, node)),
    vmSince(vm) > 0 && h('span.muted', `for ${duration(now() - vmSince(vm))}`),
    vm.reason && !PROBLEM_TITLES[vmState(vm)] && h('span.muted', '· ', messageView(vm.reason)));
}

function buttons(vm) {
  const item = verb =>
    ({ title: capitalize(verb), note: `vm ${verb}`, run: () => runVmAction(verb, [vm]) });
  const itemsFor = verbs => verbs.filter(verb => APPLIES[verb](vm)).map(item);
  return h('div.buttons',
    itemsFor(['start', 'resume', 'restart', 'stop']).map(({ title, run }) => changeButton(title, run)),
    changeButton('Edit', () => edit(vm)),
    changeMenu('More', [...itemsFor(['pause', 'suspend']), ...vmMenuItems(vm), ...itemsFor(['delete'])]));
}

function diagnosis(vm) {
  const title = PROBLEM_TITLES[vmState(vm)];
  return title && h('section.notice.diagnosis', { class: vm.phase === 'pending' ? 'warn' : 'bad' },
    h('h2', title),
    h('p', sentenceView(vmReason(vm) || 'the cluster is selecting a node')),
    rejections(vm.rejected),
    vm.fix && h('p.help', h('span', h('b', 'Suggested fix: '), messageView(vm.fix, 'vm create')),
      changeButton('Edit the VM', () => edit(vm), 'small')));
}

function lastOutput(vm) {
  const lines = cachedQuery('vm logs', { ...vmParams(vm), n: 20 }).value?.lines;
  // Strip control characters and the escape sequences for cursor movement and colours.
  const text = lines?.join('\n').replace(/\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f]/g, '').trim();
  return text && card('Last console output', null, h('pre.output', { tabindex: 0 }, text));
}

/**
 * Prefers the cluster's events, which include the user. They expire, and skip most repetitions of a fault, so the VM's
 * own history fills the gaps.
 */
function history(vm) {
  const result = cachedQuery('event list', { vm: vm.name, tenant: vm.tenant, n: HISTORY_MAX }).value;
  const recorded = new Set(result?.events.map(event => event.index));
  const own = (vm.events ?? []).filter(event => !recorded.has(event.index)).map(event => ({ events: [event] }));
  const isOwn = ({ events }) => !(events[0].index < vm.created_index);  // and not of an earlier VM with this name
  const lines = result && [...own.toReversed(), ...linesOfEvents(result, HISTORY_MAX).filter(isOwn)]
    .sort((a, b) => b.events[0].index - a.events[0].index);
  return result && lines.length > 0 &&
    card('History', h('a', { href: link(['activity'], { text: `${fullName(vm)}:` }) }, 'All events'),
      eventList(lines.slice(0, HISTORY_MAX), { showSubject: false }));
}

function notFound(wanted, failure) {
  if (failure.code !== 'not_found') return errorNotice(failure);
  const deleted = newestDeletedFirst(cachedQuery('trash list').value ?? { vms: [] })
    .find(vm => fullName(vm) === fullName(wanted));
  const text = deleted ? 'This VM was deleted. You can still restore it.' : 'This VM does not exist.';
  const undeleteButton = deleted && changeButton('Undelete', () => undelete(deleted), 'small');
  return [h('div.notice.idle', h('p.help', text, undeleteButton)), history(wanted)];
}
