// Migrates a VM. A dry run says for each node whether it can take the VM, and whether the guest would restart.
import { errorNotice } from '../components/error_notice.js';
import { checkbox, fullWidth, radioCards } from '../components/inputs.js';
import { inertMessageView } from '../components/message.js';
import { notifyDone, notifyStarted } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { badge } from '../components/widgets.js';
import { migrationPreview } from '../data/api.js';
import { fullName, nodeName, nodes, vmParams } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { size } from '../lib/format.js';

function noteOf({ suitable, live, restarts_guest, reason, copied_bytes }) {
  if (!suitable) return ['Not possible: ', inertMessageView(reason, 'vm migrate')];
  const how = live ? 'Live' : restarts_guest ? 'With a restart' : 'The guest is not running';
  return `${how}; ${copied_bytes ? `copies up to ${size(copied_bytes)} of disks` : 'no disk is copied'}`;
}

function summaryOf({ node, live, restarts_guest, live_with_track_changes }) {
  if (live) return badge('good', 'check', `The guest keeps running while it moves to ${nodeName(node)}.`);
  if (!restarts_guest) return badge('good', 'check', `The VM moves to ${nodeName(node)}.`);
  return live_with_track_changes &&
    badge('idle', 'check', 'With the setting "Track changes", later migrations can be live.');
}

/** Lists the suitable nodes first. A preview covers at most 100 nodes. */
function choicesOf(vm, { targets, truncated }) {
  const unknown = nodes().filter(({ id, capacity }) =>
    truncated && id !== vm.node && capacity.vcpus > 0 && !targets.some(({ node }) => node === id));
  return [
    ...targets.map(one => ({ value: nodeName(one.node), note: noteOf(one), disabled: !one.suitable })),
    ...unknown.map(({ name }) => ({ value: name, note: 'Not checked', disabled: false })),
  ].sort((a, b) => a.disabled - b.disabled);
}

export const openMigrate = vm => openTask(`Migrate ${fullName(vm)}`, {}, form => {
  const { state } = form;
  const { value: preview, failure } =
    cachedQuery('vm migrate', { ...vmParams(vm), cold: state.cold || null }, { get: migrationPreview });
  state.to ||= nodeName(preview?.plan?.node);
  const choices = preview ? choicesOf(vm, preview) : [];
  const plan = preview?.targets.find(one => one.suitable && nodeName(one.node) === state.to);
  // With --live, the guest cannot restart if the cluster has changed since the preview.
  const live = plan ? plan.live : !state.cold && vm.phase === 'running';
  const step = { command: 'vm migrate', values: { ...vmParams(vm), to: state.to, cold: state.cold, live } };
  return {
    body: [
      choices.length > 0 &&
        radioCards(form, 'to', vm.node ? `From ${nodeName(vm.node)} to` : 'To', choices, { isList: true }),
      (state.cold || live) && checkbox(form, 'cold', 'Restart the guest instead', 'Its memory is then not copied.'),
      failure && fullWidth(errorNotice(failure)),
    ],
    button: plan?.restarts_guest ? 'Restart and migrate' : 'Migrate',
    isBlocked: !choices.some(one => one.value === state.to && !one.disabled),
    steps: [step],
    check: plan?.restarts_guest && step,
    summary: plan ? summaryOf(plan) : !preview ? !failure && badge('idle', 'spinner', 'Checking the nodes…')
      : choices.every(one => one.disabled) && badge('warn', 'warning', 'No other node can take this VM.'),
    done: (moved, line) => moved.runningTask
      ? notifyStarted(`${fullName(moved)}: migrating to ${nodeName(moved.move_to)}`, line)
      : notifyDone(`${fullName(moved)}: migrated to ${nodeName(moved.move_to || moved.node)}`, line),
  };
});
