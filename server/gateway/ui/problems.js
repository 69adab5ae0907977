// problems.js - what is wrong, and what to do about it. The member checks the cluster
// (server/monitor/problems.c). This file adds the problems that only the browser can detect.

import {cluster, isUp} from './cluster.js';

// Returns [{title, advice, serious}...], with the most important problem first.
export function findProblems() {
  const {members, problems, failure} = cluster;
  const found = problems.filter(({severity}) => severity === 'ERROR' || severity === 'WARNING')
    .map(({title, advice, severity}) => ({title, advice, serious: severity === 'ERROR'}));

  if (failure?.code === 12) {
    return [{serious: true, title: 'This address serves only health checks and metrics',
             advice: 'Open the client address of a member instead.'}];
  }
  if (failure && members.every(m => !isUp(m))) {
    return [{serious: true, title: 'No member responds to this browser',
             advice: 'Check the network. If the members are down, start them; their data is on their disks. ' +
        'If they run, add the address of this page to their --cors.'}];
  }
  if (failure && !problems.some(({check}) => check === 'quorum')) {
    found.unshift({serious: true, title: `A read of this page has failed: ${failure.message}`,
                   advice: 'If that lasts, run \'pawlctl doctor\'.'});
  }
  return found;
}
