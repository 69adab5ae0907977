// problems.js - what is wrong with the cluster, and what to do about it.

import {cluster, isUp, lag, leader} from './cluster.js';
import {count, idOf, milliseconds, number, size} from './text.js';

const LAG_MAX = 10000, WRITE_MS_MAX = 500, FREE_BYTES_MIN = 2e8, QUOTA_PART_MAX = 0.9;

const ALARMS = {
  NOSPACE: ['is out of space', 'New puts, leases and locks are refused; reads and deletes work. ' +
    'Free space on its disk, or delete keys and run "pawlctl compaction REVISION" with the newest revision. ' +
    'Writes work again by themselves. If an operator has activated the alarm, run "pawlctl alarm disarm".'],
  CORRUPT: ['has the alarm CORRUPT', 'An operator has activated it, and the cluster refuses all writes. ' +
    '"pawlctl alarm disarm" ends it.'],
};

// [{title, advice, serious}...]; the most important first.
export function findProblems() {
  const {members, alarms, failure} = cluster;
  const voters = members.filter(m => !m.isLearner);
  const quorum = Math.floor(voters.length / 2) + 1;
  const silent = members.filter(m => m.failure && !isUp(m));
  const nameOf = id => members.find(m => m.ID === id)?.name || idOf(id ?? 0);
  const problems = [];

  if (failure?.code === 12) {
    return [{serious: true, title: 'This address serves only health checks and metrics',
             advice: 'Open the client address of a member instead.'}];
  }
  if (failure && members.every(m => !isUp(m))) {
    return [{serious: true, title: 'No member responds to this browser',
             advice: 'Check the network. If the members are down, start them; their data is on their disks. ' +
        'If they run, add the address of this page to their --cors.'}];
  }
  if (failure) {
    problems.push({serious: true, title: `Reads and writes fail: ${failure.message}`,
      advice: `${quorum} of ${count(voters.length, 'member')} must run and reach each other. ` +
        'Start those that are down. "pawlctl endpoint status" shows which ones cannot be reached.'});
  } else if (silent.length > 0 && voters.filter(m => !silent.includes(m)).length === quorum) {
    problems.push({serious: true, title: 'The cluster does not survive another failure',
      advice: 'Just a majority of the members responds. Start or replace the others.'});
  }
  for (const member of silent) {
    problems.push({title: `${member.name || idOf(member.ID)} does not respond: ${member.failure}`,
      advice: `Start it if it is down. If it runs, check the network to ${(member.peerURLs ?? []).join(' ')}.`});
  }
  for (const {memberID, alarm} of alarms) {
    const [what, advice] = ALARMS[alarm] ?? [`has the alarm ${alarm}`, '"pawlctl alarm list" shows it.'];
    problems.push({serious: true, title: `${nameOf(memberID)} ${what}`, advice});
  }
  for (const member of members.filter(m => m.figures)) {
    problems.push(...findMemberProblems(member));
  }
  return problems;
}

function findMemberProblems(member) {
  const {name, figures, writeMs} = member;
  const free = Number(figures.disk_free_bytes ?? 0);
  const part = Number(figures.db_bytes_in_use ?? 0) / Number(figures.db_bytes_quota ?? Infinity);
  const problems = [];

  if (lag(member) > LAG_MAX) {
    problems.push({title: `${name} lags by ${number(lag(member))} entries`,
      advice: 'It cannot follow the leader. Compare its disk, processor and network with those of the others.'});
  }
  if (writeMs > WRITE_MS_MAX) {
    problems.push({title: `The disk of ${name} is slow: a write takes ${milliseconds(writeMs)}`,
      advice: `${member === leader() ? 'It leads, so each write of a client waits for it. ' : ''}` +
        'Find what else uses the disk, or use a faster one.'});
  }
  if (free < FREE_BYTES_MIN) {
    problems.push({title: `The disk of ${name} is nearly full: ${size(free)} are free`,
      advice: 'When it is full, new puts, leases and locks are refused. Free some space.'});
  } else if (part > QUOTA_PART_MAX) {
    problems.push({title: `The data of ${name} has nearly reached its limit`,
      advice: 'Delete keys and compact old revisions, or raise --quota-backend-bytes.'});
  }
  return problems;
}
