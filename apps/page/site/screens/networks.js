// The Networks screen: whether one VM can reach another, and the networks, firewall rules and services.
import { action } from '../components/buttons.js';
import { issueCard, statusHeading } from '../components/heading.js';
import { listCard } from '../components/table.js';
import { badge, labelTexts, meter, tags, withNote } from '../components/widgets.js';
import { fullName, nodeName, vmParams } from '../data/cluster.js';
import { screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, homeTenant } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { number, plural } from '../lib/format.js';
import { h } from '../lib/view.js';
import { reachCard } from './reach.js';

const BACKENDS_MAX = 3;
const INBOUND = { allow: 'in: allow', tenant: 'in: same tenant', deny: 'in: deny' };
const NETWORK_FORM = {
  first: ['name', 'subnet', 'tenant', 'dns', 'inbound', 'outbound'],
  groups: {
    'Existing LAN': ['bridge', 'vlan', 'gateway', 'range', 'floating', 'subnet6', 'gateway6', 'firewall'],
  },
};

export function networksScreen() {
  const issues = screenIssues('networks');
  return {
    title: 'Networks',
    content: [
      statusHeading(issues, 'No network issues'), issueCard(issues), reachCard(), networks(), rules(), services(),
    ],
  };
}

function tenantsOf({ name, tenants }) {
  if (tenants.includes('*') || (name === 'default' && !tenants.length)) return 'all';
  return tenants.length ? tags(tenants) : 'none';
}

const kindOf = ({ bridge, vlan, nat }) =>
  bridge ? `LAN on ${bridge}${vlan ? `, VLAN ${vlan}` : ''}` : nat ? 'private, with NAT' : 'private';

const ipv4Number = text => text.split('.').reduce((value, part) => 256 * value + Number(part), 0);
const rangeSize = range => ipv4Number(range.split('-').at(-1)) - ipv4Number(range.split('-')[0]) + 1;

/** On a LAN, `used` counts VMs, including those that get their addresses from the LAN's DHCP server. */
function addresses({ bridge, ranges, used, free }) {
  const total = bridge ? ranges.filter(range => !range.includes(':')).reduce((sum, one) => sum + rangeSize(one), 0)
    : used + free;
  return [
    total > 0 && meter('Addresses', total - free, total, `${number(total - free)} of ${number(total)}`),
    bridge && h('small', plural(used, 'VM')),
  ];
}

const networks = () => listCard({
  title: 'Networks',
  columns: {
    Network: network => withNote(h('b', network.name), kindOf(network)),
    Subnet: ({ subnet, subnet6 }) => withNote(subnet ? h('code', subnet) : "the LAN's DHCP", subnet6),
    Addresses: addresses,
    Tenants: tenantsOf,
    'Without a rule': ({ firewall, inbound, outbound }) =>
      firewall ? `${INBOUND[inbound]}, out: ${outbound}` : 'the firewall is off',
  },
  nameOf: network => network.name,
  actions: ({ name }) => [
    action('Edit', 'network set', CLUSTER_ADMIN,
      { ...NETWORK_FORM, of: name, targets: [{ name }], show: 'network show' }),
    action('Delete', 'network delete', CLUSTER_ADMIN, { of: name, targets: [{ name }] }),
  ],
  add: [action('Create a network', 'network create', CLUSTER_ADMIN, NETWORK_FORM)],
}, cachedQuery('network list'), list => list.networks);

/** Describes one end of a rule. */
function endpoint(addresses, tenant, labels) {
  if (addresses) return addresses === 'any' ? 'any address' : h('code', addresses);
  const texts = labelTexts(labels);
  return withNote(texts.length ? tags(texts) : 'all VMs', `tenant ${tenant}`);
}

const portsText = ports => ports.map(({ first, last }) => first === last ? first : `${first}-${last}`).join(', ');

const rules = () => listCard({
  title: 'Firewall rules',
  columns: {
    Rule: rule => withNote(h('b', fullName(rule)),
      [rule.outbound && 'outbound', rule.host_access && 'host access', rule.network && `on ${rule.network}`]
        .filter(Boolean).join(', ')),
    Action: rule => rule.deny ? badge('bad', 'blocked', 'deny') : badge('good', 'check', 'allow'),
    From: rule => endpoint(rule.from_addresses, rule.from_tenant, rule.from),
    To: rule => endpoint(rule.to_addresses, rule.to_tenant, rule.to),
    Traffic: rule => `${rule.protocol} ${portsText(rule.ports)}`,
  },
  nameOf: fullName,
  actions: ({ name, tenant }) => [action('Delete', 'rule delete', ['operator', tenant],
    { of: fullName({ name, tenant }), targets: [{ name, tenant }], without: ['tenant'] })],
  add: [action('Create a rule', 'rule create', ['operator'], {
    values: homeTenant(),
    first: ['name', 'tenant', 'from', 'to', 'from_address', 'port', 'deny'],
    groups: { Outbound: ['outbound', 'to_tenant', 'to_address', 'host_access'] },
  })],
  empty: "There are no rules, so each network's defaults apply.",
}, cachedQuery('rule list'), list => list.rules);

function servingStatus({ serving, selected, backends }) {
  const [tone, iconName] = !serving ? ['bad', 'warning'] : serving < selected ? ['warn', 'warning'] : ['good', 'check'];
  return [
    badge(tone, iconName, `${serving} of ${plural(selected, 'VM')}`),
    backends.filter(one => !one.serving).slice(0, BACKENDS_MAX)
      .map(one => h('p', h('small', `${one.vm}: ${one.reason}`))),
  ];
}

function serviceActions(service) {
  const item = (title, command, options) => action(title, command, ['operator', service.tenant],
    { of: fullName(service), targets: [vmParams(service)], without: ['tenant'], ...options });
  return [item('Edit', 'service set', { show: 'service show' }), item('Delete', 'service delete')];
}

const services = () => listCard({
  title: 'Services',
  columns: {
    Service: service => h('b', fullName(service)),
    Address: ({ address, node }) => address ? withNote(h('code', address), node > 0 && `on ${nodeName(node)}`)
      : 'every host',
    Ports: ({ publish }) => publish.map(port => h('p', `${port.host}/${port.protocol} → ${port.guest}`)),
    VMs: service => tags(labelTexts(service.select)),
    Serving: servingStatus,
  },
  nameOf: fullName,
  actions: serviceActions,
  add: [action('Create a service', 'service create', ['operator'], { values: homeTenant() })],
  empty: 'There are no services. A service spreads the connections to a port over several VMs.',
}, cachedQuery('service list'), list => list.services);
