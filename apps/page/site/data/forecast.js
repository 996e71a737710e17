// Describes the results of `cluster plan`: what would happen to the VMs if a node failed or was drained.
import { capitalize, plural } from '../lib/format.js';

/** The singular and plural wording of each outcome that the API reports. */
const OUTCOMES = {
  starts: ['starts on another node', 'start on other nodes'],
  moves: ['migrates', 'migrate'],
  no_room: ['does not fit on any node', 'do not fit on any node'],
  waits_for_disk: ['waits for its disk', 'wait for their disks'],
  pinned: ['is pinned to this node', 'are pinned to this node'],
  stays: ['cannot be migrated', 'cannot be migrated'],
  copy_stays: ['keeps a replica on this node', 'keep replicas on this node'],
};

export const outcomeText = outcome => OUTCOMES[outcome]?.[0] ?? outcome;

/** Summarises a forecast, for example "4 VMs start on other nodes, 1 waits for its disk". */
export function forecastText({ majority, counts }) {
  if (!majority) return 'The cluster loses its majority and all VMs are frozen';
  const phrases = Object.entries(counts).filter(([, n]) => n).map(([outcome, n], i) =>
    `${i ? n : plural(n, 'VM')} ${OUTCOMES[outcome]?.[n === 1 ? 0 : 1] ?? outcome}`);
  return capitalize(phrases.join(', ') || 'no VM is affected');
}
