// Decides which actions to offer to the signed-in user. The node enforces the permissions, and may still reject an
// action that is offered.
import { connection } from './connection.js';

const ROLES = ['viewer', 'auditor', 'operator', 'admin'];

/** Returns true if the user has at least this role in `tenant`, or in any tenant if none is given. */
export const hasRole = (minimumRole, tenant = '') => connection.who.roles.some(grant =>
  ROLES.indexOf(grant.role) >= ROLES.indexOf(minimumRole) && (!tenant || ['*', tenant].includes(grant.tenant)));

export const isOperator = (tenant = '') => hasRole('operator', tenant);

/** Returns true if the command should be offered. All users may create and revoke their own tokens. */
export const mayRun = ({ reads, words }) => reads || words.startsWith('token ') || isOperator();
