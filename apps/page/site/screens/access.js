// The Access screen: users and their roles, tokens, quotas and single sign-on.
import { action, actionButton, changeMenu, taskAction } from '../components/buttons.js';
import { commandBox } from '../components/command_box.js';
import { errorNotice } from '../components/error_notice.js';
import { issueCard, statusHeading } from '../components/heading.js';
import { listCard } from '../components/table.js';
import { timeView } from '../components/time.js';
import { card, emptyNote, meter, propertyList, tags, withNote } from '../components/widgets.js';
import { withNodeNames } from '../data/cluster.js';
import { connection, hasTls } from '../data/connection.js';
import { allOf, screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, hasRole, homeTenant, roleText } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { duration, number, size, sizeOf } from '../lib/format.js';
import { h } from '../lib/view.js';
import { openAddPerson, openRemovePerson, openRevokeToken } from '../tasks/index.js';

/** The resources that a quota limits: the key in the JSON, and the name. */
const QUOTA_RESOURCES = { vms: 'VMs', vcpus: 'vCPUs', memory_bytes: 'Memory', disk_bytes: 'Disk' };
const NO_TLS = { state: 'open', name: 'no TLS', text: 'nobody signs in, and roles do not apply' };

export function accessScreen() {
  const { name, roles } = connection.who;
  const issues = allOf(screenIssues('access'), [!hasTls() && NO_TLS]);
  return {
    title: 'Access',
    content: [
      statusHeading(issues, 'No access issues', name ? `You are ${name}: ${roles.map(roleText).join(', ')}` : '',
        actionButton(taskAction('Add a person', 'access grant', ['admin'], openAddPerson), '')),
      issueCard(issues), users(), tokens(), quotas(), singleSignOn(),
    ],
  };
}

const grant = (title, targets, of = '') => action(title, 'access grant', ['admin'],
  { of, targets, values: { tenant: hasRole('admin', '*') ? '' : 'default', ...homeTenant('admin') } });

const removal = (title, user) => taskAction(title, 'access offboard', CLUSTER_ADMIN, () => openRemovePerson(user));

function userActions({ name, roles }) {
  const isPerson = name !== '*' && !name.startsWith('group:');
  return [
    grant('Grant a role', [{ name }], name),
    isPerson && action('Create a token', 'token create', ['admin'], { of: name, targets: [{ name }] }),
    ...roles.map(one => action(`Revoke ${roleText(one)}`, 'access revoke', ['admin', one.tenant],
      { of: name, targets: [{ name, tenant: one.tenant }] })),
    isPerson ? removal('Remove', { name, roles }) : name !== '*' &&
      action('Remove', 'access delete', CLUSTER_ADMIN, { of: name, targets: [{ name }] }),
  ];
}

const users = () => listCard({
  title: 'Users',
  columns: {
    User: ({ name }) => name === '*' ? withNote(h('b', '*'), 'everyone who is not listed') : h('b', name),
    Roles: ({ roles }) => roles.length ? tags(roles.map(roleText)) : 'none',
  },
  nameOf: user => user.name,
  actions: userActions,
  add: [grant('Grant a role', [{}])],
}, cachedQuery('access list'), list => list.names);

const tokenKind = ({ id, name, session, standalone }) => [!name && 'joins a host', session && 'session',
  standalone && 'standalone', id === connection.who.token && 'in use here'].filter(Boolean);

const revocation = ({ id, name }) => taskAction('Revoke', 'token revoke',
  [name === connection.who.name ? 'viewer' : 'admin'], () => openRevokeToken({ id }));

const tokens = () => listCard({
  title: 'Tokens',
  columns: {
    Token: token => [h('code', token.id), ' ', tags(tokenKind(token))],
    User: token => token.name,
    Created: token => withNote(timeView(token.created_ms), token.by && `by ${withNodeNames(token.by)}`),
    'Last used': token => token.used_ms ? withNote(timeView(token.used_ms), token.used_from)
      : h('span.muted', 'never'),
    Expires: token => timeView(token.ends_ms),
  },
  nameOf: token => token.id,
  actions: ({ id, name }) => [revocation({ id, name }), name && removal('Remove its user', { name })],
  add: [action('Create a token', 'token create', ['viewer'], { values: { name: connection.who.name } })],
  empty: 'There are no tokens.',
}, cachedQuery('token list'), list => list.tokens);

function quotaCell(quota, key) {
  const [used, limit] = [quota.used[key], quota[key]];
  const isSize = key.endsWith('_bytes');
  if (limit === null) return h('small', `${isSize ? size(used) : number(used)}, no limit`);
  return meter(QUOTA_RESOURCES[key], used, limit, isSize ? sizeOf(used, limit) : `${used} of ${number(limit)}`);
}

const quotas = () => listCard({
  title: 'Quotas',
  columns: {
    Tenant: ({ tenant, pools }) => withNote(h('b', tenant),
      pools.map(pool => `pool ${pool.name}: ${sizeOf(pool.used_bytes, pool.disk_bytes)}`).join(', ')),
    ...Object.fromEntries(Object.entries(QUOTA_RESOURCES).map(([key, title]) => [title, one => quotaCell(one, key)])),
  },
  nameOf: quota => quota.tenant,
  actions: ({ tenant }) => [
    action('Edit', 'quota set', CLUSTER_ADMIN, { of: tenant, targets: [{ tenant }], show: 'quota show' }),
    action('Delete', 'quota delete', CLUSTER_ADMIN, { of: tenant, targets: [{ tenant }] }),
  ],
  add: [action('Set a quota', 'quota set', CLUSTER_ADMIN)],
  empty: 'No tenant has a quota.',
}, cachedQuery('quota list'), list => list.quotas);

function singleSignOn() {
  const { value: sso, failure } = cachedQuery('sso show');
  if (failure && failure.code !== 'not_found') return card('Single sign-on', null, errorNotice(failure));
  const first = ['issuer', 'client_id', 'groups_claim', 'secret_file'];
  const pick = shown => ({ ...shown, revision: shown.revision || null });  // there is none below feature level 6
  const menu = changeMenu('Change', [
    sso ? action('Change the provider', 'sso set', CLUSTER_ADMIN, { first, show: 'sso show', pick })
      : action('Set up a provider', 'sso set', CLUSTER_ADMIN,
        { first, button: 'Save', without: ['no_secret_file', 'no_cli_client_id', 'no_ca_file'] }),
    sso && action('Turn single sign-on off', 'sso delete', CLUSTER_ADMIN, { button: 'Turn off' }),
  ]);
  return (sso || failure) && card('Single sign-on', menu, !sso ? emptyNote('Not set up. Users sign in with tokens.')
    : propertyList([
      ['Provider', h('code', sso.issuer)],
      ['Client ID', sso.client_id],
      ['Sessions', `last ${duration(1000 * sso.session_seconds)}`],
      ['In a shell', sso.login_code && commandBox(`blixard login ${sso.login_code}`)],
    ]));
}
