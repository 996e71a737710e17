// Adds a person, with a role and a token, and removes one, with everything that lets them in. Revokes a token.
import { commandBox } from '../components/command_box.js';
import { openForm } from '../components/form.js';
import { checkbox, fullWidth, radioCards, selectInput, textInput } from '../components/inputs.js';
import { notifyDone } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { badge } from '../components/widgets.js';
import { listed, tenants } from '../data/choices.js';
import { hasRole, homeTenant, roleText } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { nameFrom, plural, shortList } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';

const ROLES = [
  { value: 'viewer', title: 'Viewer', note: 'Sees VMs, disks and networks' },
  { value: 'operator', title: 'Operator', note: 'Also creates, changes and deletes them' },
  { value: 'admin', title: 'Admin', note: 'Also grants roles and sets policies' },
  { value: 'auditor', title: 'Auditor', note: 'Sees all tenants, events and grants' },
];
const LIFETIMES = ['7', '30', '90', '365'].map(value => ({ value, title: `A token for ${value} days` }));

const welcome = ({ name, roles }, token) => [
  h('p', badge('good', 'check', `${name} is now ${shortList(roles.map(roleText))}.`)),
  token && [h('p', `Give them this token, to sign in at ${location.origin}. It will not be shown again.`),
    commandBox(token)],
];

const isListed = name => listed('access list', 'names').some(user => user.name === name);

function nameHelp(typed, name) {
  if (!typed.trim() || name === typed) return '';
  return name ? `The user name will be ${name}.` : 'A user name needs Latin letters or digits. Enter it in those.';
}

function grantSummary({ name, roles }, typedTenant) {
  const granted = roles.find(({ tenant }) => tenant === typedTenant.toLowerCase()) ?? roles[0];
  const isKnown = ['*', 'default', ...tenants()].includes(granted.tenant);
  return badge('good', 'check', [
    `${name} becomes ${roleText(granted)}.`,
    granted.tenant !== typedTenant && 'Names of tenants are in lower case.',
    !isKnown && `Nobody else has a role in ${granted.tenant}.`,
  ].filter(Boolean).join(' '));
}

function addPage(form) {
  const { state, checked } = form;
  const isClusterAdmin = hasRole('admin', '*');
  const name = nameFrom(state.name.split('@')[0]);
  const tenant = state.role === 'auditor' ? '*' : state.tenant.trim() || 'default';
  // Two people can have addresses that give the same name, and they must not share their roles. This includes someone
  // who was removed, and may still have a certificate. The node refuses the names that a tenant's admin cannot see.
  const exists = !form.results.size && !form.running && isListed(name);
  const isTaken = checked.failure?.code === 'already_exists';
  const step = { command: 'access grant', values: { name, role: state.role, tenant } };
  if (isTaken) checked.failure.hint = 'choose another name, or use "Grant a role" if you mean that user';
  return {
    body: [
      textInput(form, 'name', 'Name or mail address',
        { required: true, autofocus: true, wide: true, help: nameHelp(state.name, name) }),
      radioCards(form, 'role', 'Role', ROLES.filter(({ value }) => value !== 'auditor' || isClusterAdmin)),
      state.role !== 'auditor' && textInput(form, 'tenant', 'Tenant', {
        placeholder: 'default',  // a value would hide the suggestions that do not contain it
        suggestions: [...new Set(['default', ...tenants(), '*'])].filter(one => hasRole('admin', one)),
        help: isClusterAdmin && '* means all tenants, and the cluster itself.',
      }),
      selectInput(form, 'days', 'Signs in with', [...LIFETIMES, { value: '', title: 'Their own certificate' }]),
      cachedQuery('sso show').value &&
        fullWidth(h('small', "With single sign-on, grant a role to one of the provider's groups instead.")),
    ],
    button: 'Add',
    isBlocked: exists || isTaken || Boolean(state.name.trim() && !name),
    steps: [step, state.days && { command: 'token create', values: { name, days: state.days } }],
    check: name && step,
    summary: exists ? badge('warn', 'warning', `There is already a user called ${name}. Choose another name.`)
      : checked.value && !checked.isPending && grantSummary(checked.value, tenant),
    done: ({ token }, _, [user]) => () => welcome(user, token),
  };
}

export const openAddPerson = () => openTask('Add a person',
  { name: '', role: 'operator', tenant: '', ...homeTenant('admin'), days: '90' }, addPage);

const revokedText = ({ revoked }) =>
  plural(revoked.length, 'token, session or invitation', 'tokens, sessions or invitations');
const tokenText = ({ id, name }) => name ? `token ${id} of ${name}` : `invitation ${id}`;

const othersWarning = ({ for_others: tokens = [] }) => tokens.length > 0 && badge('warn', 'warning',
  `These stay valid, although the same person may have kept them: ${shortList(tokens.map(tokenText))}.`);

/** The state of these forms maps a token's ID to whether it is kept. */
const keptIds = ({ state }) => Object.keys(state).filter(id => state[id]);

/** Lists the tokens that end along with those for which `isNamed` is true. An admin of all tenants can keep them. */
function dependents(form, isNamed) {
  const { revoked = [], for_others: others = [] } = form.checked.value || {};
  const tokens = [...revoked.filter(token => !isNamed(token)), ...others.filter(({ id }) => id in form.state)]
    .sort((a, b) => a.id.localeCompare(b.id));
  return tokens.length > 0 && fullWidth(h('p', 'The same person may have these, so they are revoked too:'),
    tokens.map(token => hasRole('admin', '*')
      ? checkbox(form, token.id, `Keep ${tokenText(token)}`, `Created by ${token.by}`) : h('p', tokenText(token))));
}

/** A cluster that is still being updated answers `token revoke` without a list. */
const revocationSummary = plan => plan?.revoked &&
  [badge('good', 'check', `This revokes ${revokedText(plan)}.`), othersWarning(plan)];

/** The general form of either command, which names what will end while the user types. */
export const openRevocationForm = command => openForm(command, {
  dryRun: plan => [revocationSummary(plan), plan.revoked && h('small', shortList(plan.revoked.map(tokenText)))],
});

export const openRevokeToken = ({ id }) => openTask(`Revoke token ${id}?`, {}, form => {
  const step = { command: 'token revoke', values: { id, keep: keptIds(form) } };
  return {
    body: [fullWidth(h('p', 'Whoever uses it is signed out at once.')), dependents(form, token => token.id === id)],
    button: 'Revoke',
    steps: [step],
    check: step,
    summary: revocationSummary(form.checked.value),
    done: (_, line) => notifyDone(`Token ${id}: revoked`, line),
  };
});

const farewell = (name, result) => [
  h('p', badge('good', 'check', `${name} was removed, with ${revokedText(result)}.`)),
  othersWarning(result),
  isListed(name) &&
    h('p', `${name} stays in the list without roles, and so does not get those of everyone who is not listed.`),
  h('p', 'Their SSH keys stay in the guests, and they may know the passphrase of the backups. ',
    h('a', { href: link(['vms'], { q: `${name}@` }) }, 'Find VMs with their keys')),
];

export const openRemovePerson = ({ name, roles = [] }) => openTask(`Remove ${name}?`, {}, form => {
  const step = { command: 'access offboard', values: { name, keep: keptIds(form) } };
  return {
    body: [
      fullWidth(
        h('p', `${name} is signed out at once`,
          roles.length > 0 && `, and is no longer ${shortList(roles.map(roleText))}`,
          '. Their VMs keep running.')),
      dependents(form, token => token.name === name),
    ],
    button: 'Remove',
    steps: [step],
    check: step,
    summary: revocationSummary(form.checked.value),
    done: result => () => farewell(name, result),
  };
});
