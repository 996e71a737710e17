// The VM search. A VM matches if it matches every search term, in any order.

/**
 * Returns the rows that match `query`. A term of the form `key=value` must match a label exactly. So must a term that
 * is the full name of a state or a node: "host-1" does not find the VMs on host-12. Any other term can match part of a
 * name, tenant, state, node, label or address.
 *
 * @param {string} query
 * @param {{exact: string[], text: string}[]} rows `exact` has the state, node and labels, and `text` has all
 *   searchable text; both are in lower case
 * @param {string[]} nodeNames the names of all nodes, including those without VMs
 */
export function searchRows(query, rows, nodeNames) {
  const tests = query.toLowerCase().split(/\s+/).filter(Boolean).map(term => {
    if (/.=./.test(term)) return row => ` ${row.text} `.includes(` ${term} `);  // a label's value may contain spaces
    if (nodeNames.includes(term) || rows.some(row => row.exact.includes(term))) return row => row.exact.includes(term);
    return row => row.text.includes(term);
  });
  return rows.filter(row => tests.every(matches => matches(row)));
}
