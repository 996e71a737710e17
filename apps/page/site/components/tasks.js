// The list of running tasks, with each task's progress, what it is waiting for, and buttons for its steps and to cancel
// it.
import { tasks as allTasks, withNodeNames } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { capitalize, duration } from '../lib/format.js';
import { h } from '../lib/view.js';
import { changeButton } from './buttons.js';
import { openDialog } from './dialog.js';
import { errorNotice } from './error_notice.js';
import { progressView, stepsView } from './follower.js';
import { openForm } from './form.js';
import { messageView } from './message.js';
import { badge, card, firstOf, stateBadge } from './widgets.js';

const SHOWN_MAX = 20;

const cancel = task => openForm('task cancel', {
  title: `Cancel: ${withNodeNames(task.what)}?`,
  button: 'Cancel the task',
  dismiss: 'Keep running',
  targets: [{ id: task.id }],
});

/** Renders nothing if there are no tasks. */
export function taskCard(tasks) {
  const { shown, more } = firstOf('tasks', tasks ?? [], SHOWN_MAX);
  return shown.length > 0 && card('Running tasks', null, h('ul.tasks', shown.map(taskRow)), more);
}

function taskDetails(id) {
  const { value: task, failure } = cachedQuery('task show', { id }, { everyMs: 1000 });
  return h('div.dialog-body.finished', { tabindex: 0 }, !task ? failure && errorNotice(failure) : [
    h('p', stateBadge(task.state), task.by && h('span.muted', ` Started by ${withNodeNames(task.by)}.`)),
    stepsView(task),
    task.error && errorNotice(task.error),
  ]);
}

export const stepsButton = ({ id, what, total_steps: total }) => total > 0 &&
  h('button.small', { onclick: () => openDialog(capitalize(withNodeNames(what)), () => taskDetails(id)) }, 'Steps');

/** Renders the progress of the first running task that matches. */
export const progressOf = matches => allTasks()?.filter(matches).slice(0, 1).map(progressView);

const taskRow = task => h('li', { key: task.key },
  h('div',
    badge(task.idle ? 'idle' : 'busy', task.idle ? 'clock' : 'spinner', h('b', capitalize(withNodeNames(task.what)))),
    h('small', [task.by && `by ${task.by}`, task.since_ms && `for ${duration(now() - task.since_ms)}`]
      .filter(Boolean).join(', ')),
    task.waits.map(wait => h('p.muted', messageView(wait.text)))),
  progressView(task),
  stepsButton(task),
  task.id && !task.cancelled && isOperator(task.tenant || '*') && changeButton('Cancel', () => cancel(task), 'small'));
