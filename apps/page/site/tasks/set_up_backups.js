// Sets up backups on three pages: the target, the passphrase to save, and the VMs with their schedule.
//
// A random passphrase cannot open existing backups, so a dry run that accepts it proves that the target is empty. Only
// then is it shown. The target is initialised by the last page, after the user has saved the passphrase.
import { commandBox } from '../components/command_box.js';
import { chips } from '../components/fields.js';
import { checkbox, fullWidth, selectInput, textInput } from '../components/inputs.js';
import { notifyDone } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { badge, labelTexts } from '../components/widgets.js';
import { change, saveBlob } from '../data/api.js';
import { retentionText, scheduleText } from '../data/backups.js';
import { listed, tenants } from '../data/choices.js';
import { fullName } from '../data/cluster.js';
import { allMatches } from '../data/vm_search.js';
import { nameFrom, plural, shortList } from '../lib/format.js';
import { splitList } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { isKnownTarget, knownTargets, targetInputs, targetSecrets, targetUrl } from './backup_target.js';

const SCHEDULES = {
  'Every day': { on: 'daily' },
  'Monday to Friday': { on: 'mon-fri' },
  'Every Sunday': { on: 'sun' },
  'Every 6 hours': { on: 'daily', every_minutes: 360 },
  'Every hour': { on: 'daily', every_minutes: 60 },
};
const SELECTIONS = [
  { value: 'all', title: 'All VMs, including future ones' },
  { value: 'label', title: 'VMs with a label' },
  { value: 'vm', title: 'VMs that I choose' },
];
const CHIPS_MAX = 30;

const randomPassphrase = () => [...crypto.getRandomValues(new Uint16Array(10))]
  .map(part => part.toString(16).padStart(4, '0')).join('-');

function freeName(wanted) {
  const taken = listed('policy list', 'policies').map(policy => policy.name);
  let name = wanted;
  for (let n = 2; taken.includes(name); n++) name = `${wanted}-${n}`;
  return name;
}

/** With `vm`, the policy is for that VM alone. */
export function openBackupSetup(vm = null) {
  const state = {
    page: targetPage,
    generated: randomPassphrase(),
    selection: vm ? 'vm' : 'all',
    tenant: vm?.tenant ?? '*',
    vm: vm?.name ?? '',
    label: '',
    schedule: 'Every day',
    at: '02:00',
    d: '7',
    w: '4',
    m: '6',
    runs: true,
  };
  openTask(vm ? `Back up ${fullName(vm)}` : 'Set up backups', state, form => {
    const known = knownTargets();
    if (!form.state.kind && !known) return { body: 'Loading…', button: 'Continue', steps: [], isBlocked: true };
    if (!form.state.kind) {
      const name = freeName(vm ? nameFrom(fullName(vm)) : 'backups');
      Object.assign(state, { kind: known.length ? 'known' : 'directory', known: known[0], name });
    }
    return state.page(form);
  });
}

function targetValues(state) {
  const to = targetUrl(state);
  if (!isKnownTarget(state)) return { to, secrets: targetSecrets(state, state.passphrase || state.generated) };
  const secrets = state.kind !== 'known' && targetSecrets(state, state.passphrase);
  return { to, secrets, merge_secrets: Boolean(secrets) };
}

function targetPage(form) {
  const { state } = form;
  const send = values => change('policy create', { ...values, dry_run: true });
  const values = { name: freeName('backups'), all: true, ...targetValues(state) };
  return {
    body: targetInputs(form),
    button: 'Continue',
    steps: [{ command: 'policy create', values, text: 'Checking the target', send, isHidden: true }],
    next: ({ to, new_target: isNew }) => Object.assign(state, {
      page: isKnownTarget(state) || state.passphrase ? schedulePage : passphrasePage,
      // An empty target accepts any passphrase, which would hide a mistyped location or a NAS that is not mounted.
      lacksExpectedBackups: isNew && Boolean(state.passphrase),
      isSaved: state.isSaved && to === state.checkedUrl,
      checkedUrl: to,
    }),
  };
}

function passphrasePage(form) {
  const { state } = form;
  const save = () => saveBlob(new Blob([`# ${targetUrl(state)}\n${targetSecrets(state, state.generated)}\n`]),
    'blixard-backup-secrets.txt');
  return {
    body: [
      fullWidth(h('p', 'The target has no backups yet. They will be encrypted with this passphrase:'),
        commandBox(state.generated),
        h('p.notice.warn', 'If the cluster is lost, nobody can restore the backups without it. It will not be shown ' +
          'again, so keep it outside the cluster, for example in a password manager.'),
        h('p', h('button', { type: 'button', onclick: save }, 'Download it as a file'))),
      checkbox(form, 'isSaved', 'I have saved the passphrase'),
    ],
    button: 'Continue',
    isBlocked: !state.isSaved,
    steps: [],
    back: () => { state.page = targetPage; },
    next: () => { state.page = schedulePage; },
  };
}

/** A selector is K=V, K!=V, K or !K. */
function hasLabel({ labels }, selector) {
  const [, not, key, operator, value] = selector.match(/^(!?)(.*?)(?:(!?=)(.*))?$/s);
  return operator ? (labels[key] === value) === (operator === '=') : Object.hasOwn(labels, key) !== Boolean(not);
}

function selectionInputs(form, vms) {
  const { state } = form;
  const { selection } = state;
  const offered = selection === 'vm' ? vms.map(vm => vm.name) : vms.flatMap(vm => labelTexts(vm.labels));
  const owners = [...new Set(['default', state.tenant, ...tenants(), ...vms.map(vm => vm.tenant)])];
  return [
    selectInput(form, 'selection', 'Back up', SELECTIONS),
    selectInput(form, 'tenant', 'Tenant', [{ value: '*', title: 'All tenants' }, ...owners.filter(one => one !== '*')]),
    selection !== 'all' && [
      textInput(form, selection, selection === 'vm' ? 'VMs' : 'Labels', { required: true, wide: true }),
      h('div.field.wide', chips({ name: selection }, [...new Set(offered)].slice(0, CHIPS_MAX), state)),
    ],
  ];
}

function schedulePage(form) {
  const { state } = form;
  const { name, tenant, selection, at } = state;
  const vms = allMatches('has:disk', 'name,tenant,labels', { isCostly: true })
    ?.filter(vm => ['*', vm.tenant].includes(tenant));
  const chosen = selection === 'all' ? [] : splitList(state[selection]);
  const matches = vms?.filter(vm =>
    selection === 'vm' ? chosen.includes(vm.name) : chosen.every(one => hasLabel(vm, one)));
  const { on, every_minutes } = SCHEDULES[state.schedule];
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const keep = [every_minutes && 1440 / every_minutes,
    ...['d', 'w', 'm'].map(unit => state[unit] > 0 && state[unit] + unit)]
    .filter(Boolean).join();
  const schedule = { at, zone, keep, on: on !== 'daily' && on, every: every_minutes && `${every_minutes / 60}h` };
  const values = { name, tenant, [selection]: selection === 'all' || chosen, ...schedule, ...targetValues(state) };
  const count = (unit, label) => textInput(form, unit, label, { type: 'number', min: 0 });
  return {
    body: [
      selectionInputs(form, vms ?? []),
      selectInput(form, 'schedule', 'How often', Object.keys(SCHEDULES)),
      textInput(form, 'at', every_minutes ? 'Starting at' : 'Time of day',
        { required: true, help: `Time zone: ${zone}` }),
      h('div.wide.thirds', count('d', 'Days to keep'), count('w', 'Weeks to keep'), count('m', 'Months to keep')),
      textInput(form, 'name', 'Name of this policy', { required: true }),
      checkbox(form, 'runs', 'Take the first backups now'),
    ],
    button: 'Set up backups',
    isBlocked: !keep,
    steps: [{ command: 'policy create', values, text: 'Preparing the target' },
      state.runs && { command: 'policy run', values: { name } }],
    summary: [
      state.lacksExpectedBackups && badge('warn', 'warning',
        `${values.to} has no backups. It becomes a new target, with the passphrase that you entered.`),
      matches && (matches.length
        ? badge('good', 'check', `${plural(matches.length, 'VM')}: ${shortList(matches.map(fullName), 6)}.`)
        : badge('warn', 'warning', 'No VM with a disk matches yet.')),
      keep ? badge('idle', 'clock',
        `Runs ${scheduleText({ at, on, zone, every_minutes })}, and keeps ${retentionText(keep)}.`)
        : badge('warn', 'warning', 'Keep at least one backup.'),
    ],
    back: () => { state.page = targetPage; },
    done: (policy, line) => notifyDone(`Policy ${policy.name}: created`, line),
  };
}
