// Translates JSON keys and values that keep an older term (see the manual's glossary) for display.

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
