// Turns a problem's structured advice into buttons and links. Its text is never parsed: it can quote a guest.
import { nodeName } from '../data/cluster.js';
import { parseCommand } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { capitalize } from '../lib/format.js';
import { link, nodeLink, vmLink } from '../lib/route.js';
import { quoted } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { openForm } from './form.js';

/** The screens that show what these commands would. */
const SCREENS = {
  'vm show': problem => ['Open the VM', vmLink(problem)],
  'vm explain': problem => ['Open the VM', vmLink(problem)],
  'disk list': () => ['Show disks', link(['storage'])],
  'trash list': () => ['Show the trash', link(['activity'])],
};
const TITLES = {
  'vm logs': 'Show the log',
  'vm start': 'Start the VM',
  'vm stop': 'Stop the VM',
  'vm restart': 'Restart the VM',
  'snapshot restore': 'Roll back',
  'backup restore': 'Restore the backup',
  'backup test': 'Test the backup',
  'policy run': 'Run the policy',
  'policy set': 'Change the policy',
  'policy set --resume': 'Resume the policy',
  'notify test': 'Send a test message',
  'cluster remove': 'Remove the node',
  'access revoke': 'Revoke the roles',
  'token create': 'Create a new token',
  'rule delete': 'Delete the rule',
};

/** Returns `{ title, href }`, `{ title, run }`, or nothing if the step cannot be taken here. */
function actionOf(problem, way, { action, command: words, node }) {
  if (!words.length) return node > 0 && { title: `Open ${nodeName(node)}`, href: nodeLink(nodeName(node)) };
  const name = words.slice(0, 2).join(' ');
  const [title, href] = SCREENS[name]?.(problem) ??
    [TITLES[`${name} ${words.at(-1)}`] ?? TITLES[name] ?? capitalize(name)];
  if (href) return { title, href };
  const { command, values } = parseCommand(words.filter(word => word !== '--wait').map(quoted).join(' ')) ?? {};
  const text = way.when ? `Only ${way.when}.` : undefined;
  if (!command || !mayRun(command, values.tenant)) return null;
  // The arguments say what the problem is about, so they are not offered for a change. NAME is a placeholder.
  const isFixed = ([key, value]) => command.reads ||
    !command.fields.find(field => field.name === key).flag && !/^[A-Z]+$/.test(value);
  const fixed = Object.entries(values).filter(isFixed);
  const open = Object.entries(values).filter(entry => !isFixed(entry));
  const subject = command.reads ? [] : fixed.map(([key, value]) =>
    key === 'node' && nodeName(Number(value)) || value);
  return {
    title: way.loses_data && action === 'run' ? `${title} (loses data)` : title,
    run: () => openForm(command.name, {
      title: [title, subject.join(' ')].filter(Boolean).join(': '),
      text,
      targets: [Object.fromEntries(fixed)],
      values: Object.fromEntries(open),
      first: open.map(([key]) => key),
    }),
  };
}

/** `others` are further actions, in the same form. */
export function adviceButtons(problem, others) {
  const steps = problem?.advice?.flatMap(way => way.steps.map(step => actionOf(problem, way, step))) ?? [];
  const all = [...steps, ...others].filter(Boolean);
  return all.filter((one, i) => !one.href || all.findIndex(({ href }) => href === one.href) === i)
    .map(({ title, href, run }) => href ? h('a.button', { href }, title) : h('button.small', { onclick: run }, title));
}
