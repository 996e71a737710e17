// Builds the form for any command from the node's description of it. The form shows the equivalent command line as the
// user types, and keeps the input if the command fails. A command that stops or destroys something is tried first.
import { commands, declaredHarm } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { defaultTenantFor } from '../data/permissions.js';
import { capitalize } from '../lib/format.js';
import { h, redraw } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { consequencesView, namesIn, tryAll } from './consequences.js';
import { openDialog } from './dialog.js';
import { errorNotice } from './error_notice.js';
import { HASHED, fieldOfFailure, fieldView, isPassword, labelOf, typedOf, valueOf } from './fields.js';
import { followerView, stepsView } from './follower.js';
import { icon } from './icons.js';
import { sentenceView } from './message.js';
import { hasContent, resultView } from './result.js';
import { commandLines, notifyDone, notifyFailed, notifyStarted, sendAll } from './run.js';
import { toast } from './toasts.js';
import { badge } from './widgets.js';

const FIRST_MAX = 6;
export const DRY_RUN_DELAY_MS = 350;
/** These commands return as soon as their work has started, and it is not a single task. */
const BACKGROUND_COMMANDS = ['policy run'];

/**
 * @typedef {object} Options
 * @property {string} [title]
 * @property {string} [text]       shown below the title; defaults to the command's summary
 * @property {string} [button]     the label of the submit button
 * @property {string} [dismiss]    the label of the cancel button
 * @property {object[]} [targets]  fixed parameters that get no field; the command is sent once for each entry
 * @property {object} [values]     the initial values of the fields
 * @property {string[]} [first]    the fields to show first; the others are in groups, or under "More"
 * @property {Object<string, string[]>} [groups]  replaces the groups that the flags declare
 * @property {string[]} [without]  the fields to omit
 * @property {Object<string, string>} [labels]  replace the labels that follow from the fields' names
 * @property {(values: object) => any} [preview]  renders a preview of the command's effect
 * @property {(result: any, values: object) => any} [dryRun]  renders the result of a dry run, made while the user types
 * @property {() => Promise<number | null>} [precondition]  throws to refuse; returns the revision to require
 * @property {object} [editor]     makes the form edit an object; see edit_form.js
 * @property {(result: any, line: string, values: object) => void} [done]  replaces the default notification
 */

/** @param {string} name @param {Options} options */
export function openForm(name, options = {}) {
  const command = commands.get(name);
  const { targets = [{}], without = [] } = options;
  const values = { ...!options.editor && defaultTenantFor(command), ...options.values };
  const omitted = [...without, ...command.task ? ['wait', 'no_wait'] : []];
  const fields = command.fields.filter(field => !targets.some(target => field.name in target) &&
    !omitted.includes(field.name)).map(field => ({ ...field, label: options.labels?.[field.name] }));
  const first = options.first ? named(fields, options.first)
    : fields.filter((field, i) => !field.isAdvanced && i < FIRST_MAX || field.name in values);
  const form = {
    ...options,
    command,
    targets,
    fields,
    first,
    groups: groupsOf(fields.filter(field => !first.includes(field)), options.groups),
    typed: Object.fromEntries(fields.map(field => [field.name, typedOf(field, values[field.name])])),
    trial: { request: '' },
    keys: new Map(),
    confirmed: '',
    dismiss: options.dismiss ?? (named(fields, ['cancel']).length ? 'Close' : 'Cancel'),
    close: null,
  };
  form.close = openDialog(options.title ?? name, () => formView(form), { isForm: true });
  if (command.reads && !fields.some(field => field.required) && !outage()) submit(form);
}

/** Runs a harmless command at once, and opens the form of any other. */
export function runOrAsk(name, requests, doneText, options = {}) {
  const done = (_, line) => notifyDone(doneText, line);
  if (declaredHarm(name, requests[0])) return openForm(name, { targets: requests, done, ...options });
  const line = commandLines(name, requests);
  return sendAll(name, requests).then(result => done(result, line), failure => notifyFailed(failure, line));
}

const named = (fields, names) => names.flatMap(wanted => fields.filter(field => field.name === wanted));

/** Sorts fields into the groups of `layout`, or else into those that their flags declare. The rest is under "More". */
export function groupsOf(fields, layout = null) {
  const declared = {};
  for (const field of fields.filter(one => one.group && !one.isAdvanced)) {
    (declared[field.group] ??= []).push(field.name);
  }
  const groups = Object.entries(layout ?? declared).map(([title, names]) => ({ title, fields: named(fields, names) }));
  groups.push({ title: 'More', fields: fields.filter(field => !groups.some(group => group.fields.includes(field))) });
  return groups.filter(group => group.fields.length);
}

export function valuesOf({ fields, typed, editor = null }) {
  if (editor) return editor.changes(fields, typed);
  const entries = fields.map(field => [field.name, valueOf(field, typed[field.name])]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

const requestsOf = form => form.targets.map(target => ({ ...target, ...valuesOf(form) }));

/** Returns the field that a failure is about, if any, and opens its group. */
function locate(form, failure) {
  const changed = form.editor?.changed(form.fields, form.typed);
  const field = named(form.fields, [failure.field])[0] ?? fieldOfFailure(failure, form.fields, valuesOf(form), changed);
  for (const group of form.groups) group.isOpen ||= group.fields.includes(field);
  return field;
}

/** Forgets an error once the input has changed, and starts a dry run when the user pauses typing. */
function watchInput(form) {
  const requests = requestsOf(form);
  const [values] = requests;
  const request = JSON.stringify([values, form.editor && form.typed]);
  if (request === form.trial.request) return;
  if (!form.failure?.hasOtherRevision && !form.failure?.mayHaveHappened) form.failure = form.failedField = null;
  clearTimeout(form.trial.timer);
  const { name, fields, hasDryRun } = form.command;
  const isHarmful = hasDryRun && declaredHarm(name, values);
  const hasInput = isHarmful ? Object.keys(values).length > 0 || fields.every(field => field.flag)
    : Object.keys(valuesOf(form)).length > 0;
  const isTried = Boolean(form.dryRun || isHarmful) && hasInput && !form.editor?.refusal(form.fields, form.typed) &&
    form.fields.every(field => !field.required || field.name in values);
  const delayMs = form.trial.request ? DRY_RUN_DELAY_MS : 0;
  // The previous result stays until the next one arrives, so that the form does not flicker.
  const { view = null, result = null } = isTried ? form.trial : {};
  const trial = form.trial = { request, view, result, failure: null, field: null, isPending: isTried, timer: 0 };
  if (!isTried) return;
  trial.timer = setTimeout(() => tryAll(name, requests).then(
    tried => ({ result: tried, view: form.dryRun?.(tried, values) }),
    failure => ({ result: null, view: null, failure, field: trial === form.trial && locate(form, failure) }),
  ).then(outcome => Object.assign(trial, outcome, { isPending: false })).then(redraw), delayMs);
}

/** Returns what the user must type first: the name of what ends, or the number of VMs that are destroyed. */
function wordToConfirm({ command, trial }, requests, harm) {
  if (harm?.asks === 'name') {
    return String(requests[0][command.fields.find(field => !field.flag)?.name] ?? command.words.split(' ').at(-1));
  }
  const count = namesIn(requests).length || trial.result?.vms?.length;
  return harm?.kind === 'destroys' && harm.asks && count > 1 ? String(count) : '';
}

async function submit(form) {
  const { command } = form;
  Object.assign(form, { busy: true, failure: null, failedField: null, result: null, task: null });
  for (let awaited; awaited !== form.typed[HASHED];) await (awaited = form.typed[HASHED]);
  const requests = requestsOf(form);
  const line = commandLines(command.name, requests);
  try {
    const refusal = form.editor?.refusal(form.fields, form.typed);
    if (refusal) throw refusal;
    const onTask = task => {
      form.task = task;
      redraw();
    };
    const revision = form.editor?.revision() ?? await form.precondition?.();
    const result = await sendAll(command.name, requests, form.keys, { revision, onTask });
    if (result?.dry_run || !form.done && (command.reads || hasContent(result))) {
      form.result = result;
      if (form.isClosed && !command.reads) toast(() => [resultView(result), commandBox(line)], { persistent: true });
    } else {
      form.close();
      if (form.done) form.done(result, line, requests[0]);
      else if (result?.runningTask || BACKGROUND_COMMANDS.includes(command.name)) notifyStarted('Started', line);
      else notifyDone('Done', line);
    }
  } catch (failure) {
    if (failure.hasOtherRevision) await form.editor?.merge(form.fields, form.typed);
    Object.assign(form, { failure, failedField: locate(form, failure) });
    if (form.isClosed) notifyFailed(failure, line);
  }
  form.busy = false;
  redraw();
  if (form.failedField) queueMicrotask(() => document.getElementById(`field-${form.failedField?.name}`)?.focus());
}

/** A form that is not shown reports its outcome in a notification. */
export function trackClosing(form) {
  form.isClosed = false;
  return () => { form.isClosed = true; };
}

export const reveal = element => element.scrollIntoView({ block: 'nearest' });

function formView(form) {
  watchInput(form);
  const { command, first, typed, trial, failure, failedField } = form;
  const requests = requestsOf(form);
  const harm = declaredHarm(command.name, requests[0]);
  const word = wordToConfirm(form, requests, harm);
  const focused = first.find(field => !field.isSwitch && (!word || field.required));
  // A second Enter, after the one that opened the form, must not destroy anything.
  const isGuarded = harm?.kind === 'destroys' || Boolean(harm?.asks);
  const view = field => fieldView(field, typed, {
    autofocus: field === focused,
    ...form.editor?.viewOf(field, typed),
    failure: field === failedField ? failure : field === trial.field ? trial.failure : null,
  });
  const isReady = !form.busy && !outage() && (!word || form.confirmed.trim() === word) &&
    !(isGuarded && trial.isPending) &&
    (!form.editor || form.editor.changed(form.fields, typed).length > 0);
  const onsubmit = event => {
    event.preventDefault();
    if (isReady) submit(form);
  };
  const preview = !failure && form.preview?.(requests[0]);
  return h('form', { onsubmit, mount: () => trackClosing(form) },
    h('div.dialog-body', { tabindex: -1 }, form.busy && form.task ? followerView(form.task) : [
      h('p.muted', form.text ?? `${capitalize(command.summary)}.`),
      consequencesView({ command: command.name, values: requests[0] }, trial.result),
      !form.dryRun && !failure && !trial.field && trial.failure && errorNotice(trial.failure),
      first.length > 0 ? h('div.fields', first.map(view)) : preview,
      form.groups.length > 0 && h('div.groups', form.groups.map(group => groupView(group, typed, view))),
      word && confirmation(form, word, !focused),
      first.length > 0 && preview,
      failure && form.task && stepsView(form.task),
      failure && !failedField && h('div.outcome', { key: failure, mount: reveal },
        failure.hasOtherRevision && form.editor ? form.editor.conflictView() : errorNotice(failure)),
      form.result && h('div.outcome', { key: form.result, mount: reveal }, resultView(form.result)),
    ]),
    h('footer',
      form.dryRun && h('div.dry-run', { role: 'status' }, !failure && (trial.view || trialFailure(trial))),
      commandBox(commandLines(command.name, requests)),
      h('div.buttons',
        outage() && h('small', `${outage().title}.`),
        h('button', { type: 'button', onclick: form.close, autofocus: isGuarded && !focused && !word },
          form.busy || form.result ? 'Close' : form.dismiss),
        h('button.primary', {
          class: isGuarded && 'danger',
          disabled: !isReady && !form.busy,
          'aria-busy': form.busy,
          autofocus: !focused && !isGuarded,
        }, form.busy && icon('spinner'), form.button ?? 'Run'))));
}

const trialFailure = ({ failure, field }) => failure && badge('warn', 'warning', field
  ? `Check the field "${labelOf(field)}".` : h('span', sentenceView(failure.message.split('\n')[0], failure.command)));

/** A closed group shows the values that are set in it. */
export function groupView(group, typed, view) {
  const summary = group.fields.filter(field => typed[field.name])
    .map(field => field.isSwitch || field.isFile || isPassword(field) ? labelOf(field)
      : `${labelOf(field)} ${typed[field.name]}`);
  return h('div', { key: group.title },
    h('button.plain', {
      type: 'button',
      'aria-expanded': Boolean(group.isOpen),
      onclick: () => Object.assign(group, { isOpen: !group.isOpen, wasClicked: true }),
    }, icon(group.isOpen ? 'down' : 'right'), h('b', group.title),
    !group.isOpen && h('small.truncate', summary.join(', '))),
    group.isOpen && h('div.fields.others', { mount: element => group.wasClicked && reveal(element.parentElement) },
      group.fields.map(view)));
}

const confirmation = (form, word, autofocus) => h('div.field',
  h('label', { for: 'confirm' }, `Type ${word} to confirm`),
  h('input', {
    id: 'confirm',
    autofocus,
    autocomplete: 'off',
    value: form.confirmed,
    oninput: ({ target }) => { form.confirmed = target.value; },
  }));
