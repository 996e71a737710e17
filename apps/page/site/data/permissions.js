// What is worth offering to who has signed in. The node decides all the same, and may refuse what is offered.
import { live } from './connection.js';

const ROLES = ['viewer', 'operator', 'admin'];

/** Whether the user has at least that role in the tenant; without a tenant, in any. */
export const hasRole = (least, tenant = '') => live.who.roles.some(grant =>
  ROLES.indexOf(grant.role) >= ROLES.indexOf(least) && (!tenant || ['*', tenant].includes(grant.tenant)));

export const operates = (tenant = '') => hasRole('operator', tenant);

/** Everybody may make and revoke tokens of their own. */
export const mayRun = ({ reads, words }) => reads || words.startsWith('token ') || operates();
