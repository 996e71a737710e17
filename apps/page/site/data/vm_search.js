// Searches for VMs. The node filters, sorts and counts, so the web UI never holds more than it shows.
import { readLocally } from './api.js';
import { cachedQuery } from './query.js';

const TERMS_MAX = 32;
const PAGE_MAX = 10000;
const ALL_MAX = 100000;

/** Braces are removed, because the command would expand them. */
const termsOf = text => text.replace(/[{}]/g, ' ').split(/\s+/).filter(Boolean).slice(0, TERMS_MAX);

/** Returns the cache entry of `vm search`. `values` are its other parameters. */
export const searchVms = (text, values, options = {}) =>
  cachedQuery('vm search', { term: termsOf(text), ...values }, { get: readLocally, ...options });

async function allPages(command, values) {
  let vms = [];
  for (let isTruncated = true; isTruncated && vms.length < ALL_MAX;) {
    const page = await readLocally(command, { ...values, offset: vms.length, limit: PAGE_MAX });
    vms = vms.concat(page.vms);
    isTruncated = page.truncated;
  }
  return vms;
}

/** Returns all matches, or null while they are loading. */
export const allMatches = (text, fields, options = {}) =>
  searchVms(text, { fields }, { get: allPages, ...options }).value;

export const totalOf = ({ states }) => states.reduce((sum, { count }) => sum + count, 0);
