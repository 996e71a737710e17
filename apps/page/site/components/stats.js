// What a VM has used in the last hour or day. What is not known is a gap in the curve, never 0.
import { reference } from '../data/cluster.js';
import { asked } from '../data/query.js';
import { clock, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { card, nothing } from './widgets.js';

const PERIOD_SECONDS = { hour: 3600, day: 86400 };
const rate = bytes => `${size(bytes)}/s`;

let period = 'hour';
let pointed = null;  // steps before the last one

/** `keys` are added up. `top` is the least that the upper edge stands for, so that noise looks like noise. */
function charts(vm, now) {
  const memory = 'guest_memory_bytes' in now ? 'guest_memory_bytes' : 'host_memory_bytes';
  return [
    { title: 'CPU', keys: ['cpu'], top: vm.vcpus, text: cpus => `${Math.round(100 * cpus / vm.vcpus)} %` },
    { title: 'Memory', keys: [memory], top: vm.memory_bytes, text: size },
    { title: 'Disk', keys: ['disk_read_bytes_per_second', 'disk_write_bytes_per_second'], top: 1e5, text: rate },
    { title: 'Network', keys: ['network_in_bytes_per_second', 'network_out_bytes_per_second'], top: 1e4, text: rate },
  ];
}

const sum = values => values.every(value => value == null) ? null : values.reduce((a, b) => a + (b ?? 0), 0);

export function figuresCard(vm) {
  const { value, failure } = asked('vm figures', reference(vm), { everyMs: 5000 });
  const past = value?.[period];
  const now = value?.figures ?? {};
  const choice = name => h('button.plain.small', { 'aria-pressed': period === name, onclick: () => { period = name; } },
    `Last ${name}`);
  const when = past && pointed !== null && clock(past.end_ms - 1000 * pointed * past.step_seconds);
  return card('Use', [h('small', when), choice('hour'), choice('day')],
    failure && !value ? nothing('Its host does not say what it uses.')
      : h('div.charts', charts(vm, now).map(one => chart(one, now, past))));
}

function chart({ title, keys, top, text }, now, past) {
  const slots = past ? PERIOD_SECONDS[period] / past.step_seconds : 1;
  const steps = Array.from({ length: slots }, (_, i) => sum(keys.map(key => past?.figures[key]?.at(i - slots))));
  const shown = pointed === null ? sum(keys.map(key => now[key])) : steps[slots - 1 - pointed];
  const onpointermove = ({ clientX, currentTarget }) => {
    const { right, width } = currentTarget.getBoundingClientRect();
    pointed = Math.max(0, Math.min(slots - 1, Math.floor(slots * (right - clientX) / width)));
  };
  return h('figure', { onpointermove, onpointerleave: () => { pointed = null; } },
    h('figcaption', h('small', title), shown == null ? h('span.quiet', 'not known') : h('b', text(shown))),
    h('svg', { viewBox: `0 0 ${slots} 100`, preserveAspectRatio: 'none', 'aria-hidden': true },
      curves(steps, Math.max(top, ...steps)),
      pointed !== null && h('path.pointer', { d: `M${slots - pointed - 0.5} 0v100` })));
}

/** A line and the area below it for each run of known steps. */
function curves(steps, top) {
  const runs = [];
  steps.forEach((value, x) => {
    if (value === null) return;
    if (x === 0 || steps[x - 1] === null) runs.push({ from: x, heights: [] });
    runs.at(-1).heights.push((98 - 96 * value / top).toFixed(1));
  });
  return runs.map(({ from, heights }) => {
    const line = `M${from} ${heights[0]}${heights.map((y, i) => `L${from + i + 0.5} ${y}`).join('')}h.5`;
    return [h('path.area', { d: `${line}V100H${from}Z` }), h('path.line', { d: line })];
  });
}
