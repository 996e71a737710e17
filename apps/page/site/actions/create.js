// The form that creates a VM. While the user types, a dry run shows which node the VM would run on.
import { openForm } from '../components/form.js';
import { sentenceView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { badge } from '../components/widgets.js';
import { change } from '../data/api.js';
import { fullName, nodeName, nodes } from '../data/cluster.js';
import { connection } from '../data/connection.js';
import { navigate, vmLink } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';

const DEBOUNCE_MS = 350;

export function openCreate(values = {}) {
  const hasQemu = nodes()?.some(node => node.backends.includes('qemu')) ?? true;
  const ownTenants = connection.who.roles.filter(({ role }) => role !== 'viewer').map(({ tenant }) => tenant);
  const tenant = ownTenants.includes('*') || ownTenants.includes('default') ? undefined : ownTenants[0];
  const filled = { ...tenant && { tenant }, ...values };
  openForm('vm create', {
    title: 'Create a VM',
    text: 'Only the name is required.',
    button: 'Create',
    values: filled,
    first: [...new Set(['name', 'label', 'vcpus', 'memory', ...hasQemu ? ['image', 'disk'] : ['command'],
      ...Object.keys(filled)])],
    preview: dryRunPreview(),
    done: (vm, line) => {
      notifyDone(`${fullName(vm)}: created`, line);
      navigate(vmLink(vm));
    },
  });
}

/** Returns the form's preview function, which starts a dry run whenever the user pauses typing. */
function dryRunPreview() {
  let last = '';
  let timer = 0;
  let status = null;
  const runDryRun = async (values, text) => {
    const result = await change('vm create', { ...values, dry_run: true }).then(
      vm => badge('good', 'check', vm.node ? `The VM would run on ${nodeName(vm.node)}.` : 'The VM can be created.'),
      failure => badge('warn', 'warning', h('span.truncate', sentenceView(failure.message))));
    if (text === last) status = result;
    redraw();
  };
  return values => {
    const text = JSON.stringify(values);
    if (text !== last) {
      last = text;
      clearTimeout(timer);
      if (values.name) timer = setTimeout(runDryRun, DEBOUNCE_MS, values, text);
      else status = null;
    }
    return h('p.dry-run', { role: 'status' }, status);
  };
}
