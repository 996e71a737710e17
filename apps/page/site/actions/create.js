// A new VM: name, image or program, size and labels. While one types, the node says where it would start.
import { openForm } from '../components/form.js';
import { sentence } from '../components/message.js';
import { sayDone } from '../components/run.js';
import { mark } from '../components/widgets.js';
import { change } from '../data/api.js';
import { fullName, hostName, hosts } from '../data/cluster.js';
import { live } from '../data/connection.js';
import { go, vmLink } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';

const TYPING_MS = 350;

export function openCreate(values = {}) {
  const hasGuests = hosts()?.some(host => host.backends.includes('qemu')) ?? true;
  const own = live.who.roles.filter(({ role }) => role !== 'viewer').map(({ tenant }) => tenant);
  const tenant = own.includes('*') || own.includes('default') ? undefined : own[0];
  const filled = { ...tenant && { tenant }, ...values };
  openForm('vm create', {
    title: 'Create a VM',
    text: 'Only the name is needed.',
    button: 'Create',
    values: filled,
    first: [...new Set(['name', 'label', 'vcpus', 'memory', ...hasGuests ? ['image', 'disk'] : ['command'],
      ...Object.keys(filled)])],
    preview: trial(),
    done: (vm, line) => {
      sayDone(`${fullName(vm)}: created`, line);
      go(vmLink(vm));
    },
  });
}

function trial() {
  let last = '';
  let timer = 0;
  let says = null;
  const ask = async (values, text) => {
    const answer = await change('vm create', { ...values, dry_run: true }).then(
      vm => mark('good', 'fine', vm.node ? `It would run on ${hostName(vm.node)}.` : 'It can be created.'),
      failure => mark('warn', 'alarm', h('span.cut', sentence(failure.message))));
    if (text === last) says = answer;
    redraw();
  };
  return values => {
    const text = JSON.stringify(values);
    if (text !== last) {
      last = text;
      clearTimeout(timer);
      if (values.name) timer = setTimeout(ask, TYPING_MS, values, text);
      else says = null;
    }
    return h('p.trial', { role: 'status' }, says);
  };
}
