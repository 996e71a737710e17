// Decides which actions to offer to the signed-in user. The node enforces the permissions, and may still reject an
// action that is offered.
import { connection, hasTls } from './connection.js';

const ROLES = ['viewer', 'auditor', 'operator', 'admin'];

/** A role and the tenant in which an action requires it. */
export const CLUSTER_ADMIN = ['admin', '*'];
export const CLUSTER_OPERATOR = ['operator', '*'];

/** Returns true if the user has at least this role in `tenant`, or in any tenant if none is given. */
export const hasRole = (minimumRole, tenant = '') => connection.who.roles.some(grant =>
  ROLES.indexOf(grant.role) >= ROLES.indexOf(minimumRole) && (!tenant || ['*', tenant].includes(grant.tenant)));

export const isOperator = (tenant = '') => hasRole('operator', tenant);

/** Returns the `tenant` parameter for a user who lacks the role in the tenant "default". */
export function homeTenant(role = 'operator') {
  const own = connection.who.roles.find(({ tenant }) => hasRole(role, tenant));
  return hasRole(role, 'default') || !own ? {} : { tenant: own.tenant };
}

/** The same for any command. A list needs none, because it has all of the user's tenants. */
export const defaultTenantFor = ({ words, needs }) =>
  needs.all_tenants || / (list|search|top)$/.test(words) ? {} : homeTenant(needs.role);

/** Without TLS, the cluster cannot tell users apart, and has no certificates. */
const needsTls = ({ reads, words }) => !reads && /^(access|token|sso) |^node invite|^cluster rekey/.test(words);

/** Returns true if the command should be offered for an object of `tenant`, or of any tenant if none is given. */
export const mayRun = (command, tenant = '') =>
  hasRole(command.needs.role, command.needs.all_tenants ? '*' : tenant) && (hasTls() || !needsTls(command));

export const roleText = ({ role, tenant }) => `${role} ${tenant === '*' ? 'of all tenants' : `of ${tenant}`}`;
