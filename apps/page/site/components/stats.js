// Charts of a VM's resource usage in the last hour or day. Missing samples are drawn as gaps, never as 0.
import { vmParams } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { clock, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { card, emptyNote } from './widgets.js';

const PERIOD_SECONDS = { hour: 3600, day: 86400 };
const perSecond = (...names) => names.map(name => `${name}_bytes_per_second`);
const rate = bytes => `${size(bytes)}/s`;

let period = 'hour';
let hovered = null;  // the hovered sample, counted back from the newest, or null

/** A chart shows the sum of its `keys`. `minScale` is the smallest range of the y axis, so noise is not magnified. */
function charts(vm, now) {
  const memory = 'guest_memory_bytes' in now ? 'guest_memory_bytes' : 'host_memory_bytes';
  return [
    { title: 'CPU', keys: ['cpu'], minScale: vm.vcpus, text: cpus => `${Math.round(100 * cpus / vm.vcpus)} %` },
    { title: 'Memory', keys: [memory], minScale: vm.memory_bytes, text: size },
    { title: 'Disk', keys: perSecond('disk_read', 'disk_write'), minScale: 1e5, text: rate },
    { title: 'Network', keys: perSecond('network_in', 'network_out'), minScale: 1e4, text: rate },
  ];
}

const sum = values => values.every(value => value == null) ? null : values.reduce((a, b) => a + (b ?? 0), 0);

export function statsCard(vm) {
  const { value, failure } = cachedQuery('vm stats', vmParams(vm), { everyMs: 5000 });
  const history = value?.[period];
  const now = value?.figures ?? {};
  const choice = name => h('button.plain.small', { 'aria-pressed': period === name, onclick: () => { period = name; } },
    `Last ${name}`);
  const when = history && hovered !== null && clock(history.end_ms - 1000 * hovered * history.step_seconds);
  return card('Statistics', [h('small', when), choice('hour'), choice('day')],
    failure && !value ? emptyNote("The VM's node is not reporting statistics.")
      : h('div.charts', charts(vm, now).map(one => chart(one, now, history))));
}

function chart({ title, keys, minScale, text }, now, history) {
  const slots = history ? PERIOD_SECONDS[period] / history.step_seconds : 1;
  const steps = Array.from({ length: slots }, (_, i) => sum(keys.map(key => history?.figures[key]?.at(i - slots))));
  const shown = hovered === null ? sum(keys.map(key => now[key])) : steps[slots - 1 - hovered];
  const onpointermove = ({ clientX, currentTarget }) => {
    const { right, width } = currentTarget.getBoundingClientRect();
    hovered = Math.max(0, Math.min(slots - 1, Math.floor(slots * (right - clientX) / width)));
  };
  return h('figure', { onpointermove, onpointerleave: () => { hovered = null; } },
    h('figcaption', h('small', title), shown == null ? h('span.muted', 'no data') : h('b', text(shown))),
    h('svg', { viewBox: `0 0 ${slots} 100`, preserveAspectRatio: 'none', 'aria-hidden': true },
      curves(steps, Math.max(minScale, ...steps)),
      hovered !== null && h('path.pointer', { d: `M${slots - hovered - 0.5} 0v100` })));
}

/** Returns a line, and the area below it, for each run of consecutive samples. */
function curves(steps, scale) {
  const runs = [];
  steps.forEach((value, x) => {
    if (value === null) return;
    if (x === 0 || steps[x - 1] === null) runs.push({ from: x, heights: [] });
    runs.at(-1).heights.push((98 - 96 * value / scale).toFixed(1));
  });
  return runs.map(({ from, heights }) => {
    const line = `M${from} ${heights[0]}${heights.map((y, i) => `L${from + i + 0.5} ${y}`).join('')}h.5`;
    return [h('path.area', { d: `${line}V100H${from}Z` }), h('path.line', { d: line })];
  });
}
