// What takes its time: how far it is, what it waits for, and a way to end it.
import { withHostNames } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { operates } from '../data/permissions.js';
import { capital, count, duration } from '../lib/format.js';
import { h } from '../lib/view.js';
import { changeButton } from './buttons.js';
import { openForm } from './form.js';
import { prose } from './message.js';
import { mark, meter } from './widgets.js';

const SHOWN_MAX = 20;

const cancel = task => openForm('task cancel', {
  title: `Cancel: ${withHostNames(task.what)}?`,
  button: 'Cancel the task',
  dismiss: 'Let it go on',
  danger: true,
  targets: [{ id: task.id }],
});

export const taskList = tasks => h('ul.tasks',
  tasks.slice(0, SHOWN_MAX).map(task => h('li', { key: task.key },
    h('div',
      mark('busy', 'turns', h('b', capital(withHostNames(task.what)))),
      h('small', [task.by && `by ${task.by}`, task.since_ms && `for ${duration(now() - task.since_ms)}`]
        .filter(Boolean).join(', ')),
      task.waits.map(wait => h('p.quiet', prose(wait.text)))),
    task.percent !== null ? meter('Done', task.percent, 100, task.progress)
      : task.progress !== '-' && h('small', task.progress),
    task.id && !task.cancelled && operates(task.tenant || '*') && changeButton('Cancel', () => cancel(task), 'small'))),
  tasks.length > SHOWN_MAX && h('li.quiet', `and ${count(tasks.length - SHOWN_MAX, 'more task')}`));
