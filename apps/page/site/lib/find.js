// Which VMs a search means: those that fit each of its words, in any order.

/**
 * `key=value` is that label exactly, and a word that is the whole name of a state or a host means just that: "host-1"
 * does not find what is on host-12. Any other word may be part of a name, tenant, state, host, label or address.
 *
 * @param {string} query
 * @param {{exact: string[], text: string}[]} rows `exact`: state, host and labels; `text`: all of it; in lower case
 */
export function found(query, rows) {
  const tests = query.toLowerCase().split(/\s+/).filter(Boolean).map(word =>
    rows.some(row => row.exact.includes(word)) ? row => row.exact.includes(word) : row => row.text.includes(word));
  return rows.filter(row => tests.every(fits => fits(row)));
}
