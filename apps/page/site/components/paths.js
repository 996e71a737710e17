// The cards of the Nodes screen that show who reaches whom: a matrix for each network, or the faulty paths of a
// large cluster.
import { nodeName } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { h } from '../lib/view.js';
import { listCard } from './table.js';
import { stateBadge } from './widgets.js';

const MATRIX_NODES_MAX = 8;

const cell = ({ state, rtt_us }) => state === 'ok' ? `${(rtt_us / 1000).toFixed(1)} ms` : stateBadge(state);

function matrixCard(title, nodes, paths) {
  const columnOf = to => from => {
    const path = paths.find(one => one.from === from.id && one.to === to.id);
    return path ? cell(path) : h('span.muted', from.answered || from === to ? '–' : 'unknown');
  };
  const columns = {
    From: ({ id }) => nodeName(id),
    ...Object.fromEntries(nodes.map(to => [`To ${nodeName(to.id)}`, columnOf(to)])),
  };
  return paths.length > 0 && listCard({ title, columns, nameOf: node => node.name }, { value: nodes }, all => all);
}

const FAULTS = {
  title: 'Faulty network paths',
  nameOf: ({ from, to, network }) => `${nodeName(from)} ${nodeName(to)} ${network}`,
  columns: {
    From: path => nodeName(path.from),
    To: path => nodeName(path.to),
    Network: path => path.network,
    State: cell,
  },
};

export function pathCards(nodeCount) {
  if (nodeCount < 2) return null;
  const faults = nodeCount > MATRIX_NODES_MAX;
  const everyMs = Math.max(5000, 300 * nodeCount);
  const { value } = cachedQuery('cluster network', { faults }, { everyMs, isCostly: true, isLocal: true });
  if (!value) return null;
  if (faults) return listCard(FAULTS, { value }, ({ paths }) => paths);
  const cardOf = (title, network) => matrixCard(title, value.nodes, value.paths.filter(one => one.network === network));
  return [cardOf('Network paths', 'first'), cardOf('Second network', 'second')];
}
