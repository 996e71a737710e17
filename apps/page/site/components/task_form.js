// A form that is designed for one task, and may run several commands. (form.js generates the form of any one command.)
// The inputs (inputs.js) write to the form's `state`, and everything else is a function of that state.
import { change } from '../data/api.js';
import { commandLine, commands, destroys } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { h, redraw } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { consequencesView } from './consequences.js';
import { openDialog } from './dialog.js';
import { errorNotice } from './error_notice.js';
import { HASHED, fieldOfFailure } from './fields.js';
import { followerView, stepsView } from './follower.js';
import { DRY_RUN_DELAY_MS, reveal, trackClosing } from './form.js';
import { icon } from './icons.js';
import { inertMessageView } from './message.js';
import { notifyFailed, sendAll } from './run.js';
import { toast } from './toasts.js';
import { badge } from './widgets.js';

/**
 * @typedef {object} Step
 * @property {string} command
 * @property {object} values  empty and false values are left out
 * @property {string} [text]  says what is happening while the step runs
 * @property {boolean} [isHidden]  it has no equivalent on the command line
 * @property {() => any} [progress]  renders how far it is
 * @property {(values: object) => Promise<any>} [send]  replaces the usual request
 *
 * @typedef {object} Page
 * @property {any} body
 * @property {any} [report]  long content, which comes after the inputs and any error
 * @property {string} button
 * @property {Step[]} steps  run in order; false entries are skipped. A retry does not repeat those that succeeded.
 * @property {Step} [check]  a dry run, made while the user types. Its `value` or `failure` appears in `form.checked`.
 * @property {any} [summary]  what will happen
 * @property {boolean} [isBlocked]  disables the button
 * @property {() => void} [back]
 * @property {(result: any) => void} [next]  gets the last step's result, and the form stays open
 * @property {(result: any, line: string, all: any[]) => any} [done]  may return a render function to replace the form
 */

/** @param {string} title @param {object} state @param {(form: any) => Page} render */
export function openTask(title, state, render) {
  const form = {
    state, render, checked: { request: '' }, keys: new Map(), results: new Map(), inputs: new Set(), close: null,
  };
  form.close = openDialog(title, () => taskView(form), { isForm: true });
}

const isGiven = value => value != null && value !== false && value.length !== 0;
const valuesOf = ({ values }) => Object.fromEntries(Object.entries(values).filter(([, value]) => isGiven(value)));
const keyOf = step => JSON.stringify([step.command, valuesOf(step)]);
const stepsOf = page => page.steps.filter(Boolean);
const linesOf = steps => steps.map(step => commandLine(step.command, valuesOf(step))).join('\n');

/** Sets `failure.field` to the input that it is about, unless the step's `send` has done so. */
function located(form, failure, step) {
  const fields = commands.get(step.command).fields.filter(({ name }) => form.inputs.has(name));
  failure.field ??= fieldOfFailure(failure, fields, valuesOf(step))?.name;
  return failure;
}

/** Forgets an error once the input has changed, and starts a dry run when the user pauses typing. */
function watchInput(form, { check }) {
  const input = JSON.stringify(form.state);
  if (input !== form.input && form.failure && !form.failure.mayHaveHappened) {
    form.failure = null;
    redraw();
  }
  form.input = input;
  const request = check ? keyOf(check) : '';
  if (request === form.checked.request) return;
  clearTimeout(form.checked.timer);
  // The previous value stays until the next one arrives, so that the form does not flicker.
  const checked = form.checked = { request, value: check && form.checked.value, isPending: Boolean(check), timer: 0 };
  redraw();
  if (!check) return;
  const send = check.send ?? (values => change(check.command, { ...values, dry_run: true }));
  checked.timer = setTimeout(() => send(valuesOf(check))
    .then(value => ({ value }), failure => ({ value: null, failure: located(form, failure, check) }))
    .then(outcome => Object.assign(checked, outcome, { isPending: false })).then(redraw), DRY_RUN_DELAY_MS);
}

/** Returns the result of each step. */
async function runSteps(form, steps) {
  const results = [];
  const onTask = task => {
    form.task = task;
    redraw();
  };
  for (const step of steps) {
    form.running = step;
    redraw();
    const send = step.send ?? (values => sendAll(step.command, [values], form.keys, { onTask }));
    const result = form.results.get(keyOf(step)) ??
      await send(valuesOf(step)).catch(failure => Promise.reject(located(form, failure, step)));
    form.results.set(keyOf(step), result ?? {});
    results.push(result);
  }
  form.results.clear();
  return results;
}

async function submit(form) {
  Object.assign(form, { running: {}, failure: null, task: null });
  for (let awaited; awaited !== form.state[HASHED];) await (awaited = form.state[HASHED]);
  form.input = JSON.stringify(form.state);
  const page = form.render(form);
  const line = linesOf(stepsOf(page));
  // The browser sends the steps and the uploads, so leaving the page would leave the task half done.
  const warn = event => form.task || event.preventDefault();
  addEventListener('beforeunload', warn);
  try {
    const results = await runSteps(form, stepsOf(page));
    if (page.next) page.next(results.at(-1));
    else finish(form, page.done(results.at(-1), line, results));
  } catch (failure) {
    form.failure = failure;
    if (form.isClosed) notifyFailed(failure, line);
  }
  removeEventListener('beforeunload', warn);
  form.running = null;
  redraw();
  queueMicrotask(() => /** @type {HTMLElement} */ (
    document.querySelector(form.failure ? 'dialog [aria-invalid]' : '.task > .dialog-body'))?.focus());
}

function finish(form, outcome) {
  if (typeof outcome !== 'function') form.close();
  else if (form.isClosed) toast(outcome, { persistent: true });
  else form.outcome = outcome;
}

const outcomeView = form => [h('div.dialog-body.finished', { tabindex: 0 }, form.outcome()),
  h('footer', h('div.buttons', h('button.primary', { onclick: form.close, mount: one => one.focus() }, 'Close')))];

function failureView(form, failure, steps) {
  const applied = steps.filter(step => form.results.has(keyOf(step)));
  return h('div.outcome', { key: failure, mount: element => form.failure && reveal(element) },
    form.failure && form.task && stepsView(form.task), errorNotice(failure),
    applied.length > 0 && [h('small', 'Already done:'), commandBox(linesOf(applied))]);
}

/** The footer repeats the reason, because a long form may have scrolled it out of sight. */
export const notPossibleYet = ({ message, command = '' }) =>
  badge('warn', 'warning', h('span', 'This is not possible yet: ', inertMessageView(message.split('\n')[0], command)));

function statusView({ running, checked, failure, task }, page) {
  if (running && task) return null;
  if (running?.text) return [badge('busy', 'spinner', `${running.text}…`), running.progress?.()];
  if (failure) return badge('warn', 'warning', 'This was not completed; the reason is shown above.');
  if (checked.failure) return notPossibleYet(checked.failure);
  return page.summary || checked.isPending && badge('idle', 'spinner', 'Checking…');
}

function taskView(form) {
  if (form.outcome) return outcomeView(form);
  const { running } = form;
  form.inputs.clear();
  const page = form.render(form);
  if (!running) watchInput(form, page);
  const failure = form.failure ?? form.checked.failure;
  const steps = stepsOf(page);
  const isDestructive = steps.some(step => destroys(step.command, step.values));
  const isReady = !running && !outage() && !page.isBlocked && !(isDestructive && form.checked.isPending);
  const onsubmit = event => {
    event.preventDefault();
    if (isReady) submit(form);
  };
  return h('form.task', { onsubmit, mount: () => trackClosing(form) },
    h('div.dialog-body', { tabindex: -1 }, running && form.task ? followerView(form.task) : [
      h('fieldset.fields', { disabled: Boolean(running) }, page.body),
      page.check && consequencesView(page.check, form.checked.value),
      failure && !form.inputs.has(failure.field) && failureView(form, failure, steps),
      page.report,
    ]),
    h('footer',
      h('div.dry-run', { role: 'status' }, statusView(form, page)),
      steps.some(step => !step.isHidden) && commandBox(linesOf(steps)),
      h('div.buttons',
        page.back && h('button.back', { type: 'button', disabled: Boolean(running), onclick: page.back }, 'Back'),
        outage() && h('small', `${outage().title}.`),
        h('button', { type: 'button', onclick: form.close }, running ? 'Close' : 'Cancel'),
        h('button.primary',
          { class: isDestructive && 'danger', disabled: !isReady && !running, 'aria-busy': !!running },
          running && icon('spinner'), page.button))));
}
