// Follows a task that the cluster carries out, and shows its steps. Closing the page ends only the waiting.
import { Failure, read } from '../data/api.js';
import { withNodeNames } from '../data/cluster.js';
import { hasTransientError } from '../data/query.js';
import { capitalize, plural } from '../lib/format.js';
import { h } from '../lib/view.js';
import { messageView } from './message.js';
import { badge, firstOf, meter } from './widgets.js';

const POLL_MS = 500;
const STEPS_MAX = 12;
const STEP_STYLES = {
  pending: ['idle', 'clock'],
  running: ['busy', 'spinner'],
  done: ['good', 'check'],
  failed: ['bad', 'warning'],
};

export const failureOf = ({ state, error }) => Object.assign(
  new Failure({ op: 'fail', error: error ?? { code: 'cancelled', message: 'The task was cancelled' } }),
  { isCancelled: state === 'cancelled' });

/** Calls `onChange` with the task until it has ended. Throws unless it has succeeded. It outlasts an outage. */
export async function follow(id, onChange) {
  for (let hasSteps = false; ;) {
    const { task = null, failure = null } = await read('task show', { id })
      .then(shown => ({ task: shown, failure: null }), caught => ({ task: null, failure: caught }));
    // A leader of release 0.10 forgets a task when it ends.
    if (failure?.code === 'not_found' && !hasSteps) return;
    if (failure && (failure.code === 'unauthenticated' || !hasTransientError({ failure }))) throw failure;
    if (task) onChange(task);
    hasSteps ||= task?.total_steps > 0;
    if (task?.state === 'done') return;
    if (['failed', 'cancelled'].includes(task?.state)) throw failureOf(task);
    await new Promise(resolve => setTimeout(resolve, POLL_MS));
  }
}

export function progressView({ percent, progress, done_steps: done, total_steps: total }) {
  if (total > 0) return meter('Progress', done, total, `${done} of ${plural(total, 'step')}`);
  return percent !== null ? meter('Progress', percent, 100, progress) : progress !== '-' && h('small', progress);
}

function stepView({ what, state, progress, error }) {
  const [tone, icon] = STEP_STYLES[state] ?? ['idle', 'stopped'];
  const note = [state, state === 'running' && progress].filter(Boolean).join(': ');
  return h('li', badge(tone, icon, capitalize(withNodeNames(what))), h('small', withNodeNames(note)),
    error && h('p.muted', messageView(error.message)));
}

/** Of a long task, the steps that have failed or are running come first. */
export function stepsView(task) {
  const { steps = [] } = task;
  const urgency = step => ['pending', 'running', 'failed'].indexOf(step.state);
  const sorted = steps.length > STEPS_MAX ? steps.toSorted((a, b) => urgency(b) - urgency(a)) : steps;
  const { shown, more } = firstOf('steps', sorted, STEPS_MAX);
  return h('div.follower',
    h('ol.steps', shown.map(stepView)),
    more,
    task.waits.map(wait => h('p.muted', messageView(wait.text))),
    task.state === 'running' && progressView(task));
}

/** Replaces the inputs of a form while its task runs. */
export const followerView = task => [stepsView(task),
  h('p.muted', `The cluster carries out task ${task.id}, even if you close this page. Activity can cancel it.`)];
