// Which VMs a search means: those that fit each of its words, in any order.

/**
 * `key=value` is that label exactly, and a word that is the whole name of a state or a host means just that: "host-1"
 * does not find what is on host-12. Any other word may be part of a name, tenant, state, host, label or address.
 *
 * @param {string} query
 * @param {{exact: string[], text: string}[]} rows `exact`: state, host and labels; `text`: all of it; in lower case
 * @param {string[]} hosts the names of all, also of those that have no VM
 */
export function found(query, rows, hosts) {
  const tests = query.toLowerCase().split(/\s+/).filter(Boolean).map(word => {
    if (/.=./.test(word)) return row => ` ${row.text} `.includes(` ${word} `);  // a value may have several words
    if (hosts.includes(word) || rows.some(row => row.exact.includes(word))) return row => row.exact.includes(word);
    return row => row.text.includes(word);
  });
  return rows.filter(row => tests.every(fits => fits(row)));
}
