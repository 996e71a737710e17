// The replicas of a disk, each with its node and state.
import { nodeName } from '../data/cluster.js';
import { clock, duration } from '../lib/format.js';
import { h } from '../lib/view.js';
import { badge } from './widgets.js';

function replicaBadge({ node, state, percent, since_ms, seconds_left, move, problem }) {
  const text = detail => `${nodeName(node)}: ${detail}`;
  if (move?.problem) return badge('warn', 'warning', text(`cannot leave pool ${move.from}: ${move.problem}`));
  if (move) return badge('busy', 'spinner', text(`leaving pool ${move.from}, ${move.percent} %`));
  if (problem && state !== 'out') return badge('warn', 'warning', text(problem));
  if (state === 'sync') return badge('good', 'check', nodeName(node));
  if (state === 'removed') return badge('warn', 'warning', text('node removed'));
  const since = since_ms ? ` since ${clock(since_ms)}` : '';
  if (state !== 'resync') return badge('warn', 'warning', text(`out of date${since}${problem ? `: ${problem}` : ''}`));
  const left = seconds_left ? `, ${duration(1000 * seconds_left)} left` : '';
  return badge('busy', 'spinner', text(`resynchronising, ${percent} %${left}`));
}

export const replicas = disk => h('p.replicas',
  disk.copies.length ? disk.copies.map(replicaBadge) : h('small', 'not created on any node yet'));
