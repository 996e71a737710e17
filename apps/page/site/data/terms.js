// Translates JSON keys and values that keep an older term (see the manual's glossary) for display.
import { capitalize } from '../lib/format.js';

const TERMS = new Map([
  ['copies', 'replicas'],
  ['copy_lag_seconds', 'replica_lag_seconds'],
  ['fate', 'outcome'],  // released name
  ['last_move', 'last_migration'],
  ['links', 'NICs'],
  ['move', 'migration'],
  ['move_to', 'migrating_to'],
  ['still_ms', 'downtime_ms'],
  ['figures', 'statistics'],  // released name
  ['trouble', 'problem'],
  ['unwell', 'unhealthy'],  // released name
  ['well', 'healthy'],
]);

/** Returns the term to show for a JSON key or state. Do not apply it to names that users have chosen. */
export const displayTerm = term => TERMS.get(term) ?? term;

const SPELLING = {
  vcpus: 'vCPUs', cpu: 'CPU', vm: 'VM', vms: 'VMs', ip: 'IP', ssh: 'SSH', id: 'ID', url: 'URL', dns: 'DNS', nat: 'NAT',
  mac: 'MAC', tpm: 'TPM', os: 'OS', ttl: 'TTL', uuid: 'UUID', iops: 'IOPS', cdrom: 'CD drive', dhcp: 'DHCP',
  vlan: 'VLAN', smtp: 'SMTP', ca: 'CA', dir: 'Directory', env: 'Environment', cli: 'CLI', tls: 'TLS',
};

/** Returns the label of a command's parameter: "SSH key" for ssh_key. */
export const parameterLabel = name => name.replace(/(?<=secret)_file$/, '').split('_')
  .map((word, i) => SPELLING[word] ?? (i ? word : capitalize(word))).join(' ');

export const fieldText = ({ name }) => `“${parameterLabel(name)}”`;

/** A flag with its placeholder, or else text in quotes, which is the user's. */
const FLAG_OR_QUOTE = /(?<!\w)(?:'[^']*'|"[^"]*"|(--[a-z][a-z0-9-]*)(?: [A-Z][A-Z=:]*\b)?)/g;

/** Replaces the flags of these fields with their labels. Others stay, because they belong to another program. */
export const withLabels = (text, fields) => text.replace(FLAG_OR_QUOTE, (all, flag) => {
  const field = flag && fields.find(one => one.flag === flag);
  return field ? fieldText(field) : all;
});
