// cluster.js - polls the members, and shows them.

import {h, setClock, timeAgo} from './dom.js';
import {drawLinks} from './links.js';
import {call, hasPassword, loginTime, user} from './login.js';
import {recheck, repeat, reportProgress, sleep} from './poll.js';
import {drawRow, drawTable} from './table.js';
import {count, idOf, milliseconds, number, size} from './text.js';

const READS_KEPT = 60, STEP_MS = 100;
// Together, these two times bound how long a member can hang before the page says so.
const PROBE_PAUSE_MS = 500, OVERDUE_MS = 750;

export let cluster;

export function forgetCluster() {
  cluster = {
    id: undefined, // a restore changes it
    members: [], // from the API, plus the fields that applyReports() adds
    reports: [], problems: [], // from the API
    reporter: undefined, // the ID of the member that has reported them, which is the page's member
    checksUser: false, // the user of the certificate has been accepted, with authentication enabled
    readsMs: [], // the durations of the last linearizable reads
    isOverdue: false, // the linearizable read in progress is taking unusually long
    failure: undefined, // the error of the last linearizable read
    statsFailure: undefined, // the error of the last read of the stats
  };
}

// Polls until the signal aborts it. The two reads are separate, because only the first one waits for a quorum.
export function readCluster(signal) {
  repeat(signal, () => readMembers(signal).then(() => PROBE_PAUSE_MS));
  repeat(signal, readStats);
}

const usualReadMs = () => cluster.readsMs.toSorted((a, b) => a - b)[cluster.readsMs.length >> 1];

// Returns true if the read takes longer than `ms`. Counting steps leaves out the time in which the page itself is busy.
const outlasts = async (read, ms) => ms <= 0 || !await Promise.race([read, sleep(Math.min(ms, STEP_MS))]) && outlasts(read, ms - STEP_MS);

// The list comes from a linearizable read, so it also shows whether the views can be current.
async function readMembers(signal) {
  const start = performance.now(), hadFailed = cluster.failure !== undefined;
  const read = call('cluster/member/list', {linearizable: true}).then(value => [value], error => [undefined, error]);
  if (await outlasts(read, OVERDUE_MS + 2 * (usualReadMs() ?? 0))) { // a link that is always slow raises no alarm
    cluster.isOverdue ||= !signal.aborted;
    reportProgress();
  }
  const [list, failure] = await read;
  Object.assign(cluster, {failure, isOverdue: false});
  if (failure) {
    reportProgress();
    await call('cluster/member/list').then(setMembers, () => {});
    return;
  }
  if (cluster.members.length > 0 && loginTime < start) { // leave out reads that had to connect or log in
    cluster.readsMs = [...cluster.readsMs, performance.now() - start].slice(-READS_KEPT);
  }
  if (hadFailed || list.header.cluster_id !== (cluster.id ?? list.header.cluster_id)) {
    recheck();
  }
  cluster.id = list.header.cluster_id;
  setMembers(list);
  if (user !== undefined && !hasPassword() && !cluster.checksUser) {
    cluster.checksUser = await call('auth/status').then(({enabled = false}) => enabled, () => false);
  }
}

function setMembers({members = []}) {
  cluster.members = members.map(m => // the API omits false fields
    Object.assign(cluster.members.find(({ID}) => ID === m.ID) ?? {}, {isLearner: false}, m),
  ).sort((a, b) => (a.name ?? '').localeCompare(b.name ?? '', 'en', {numeric: true}));
  applyReports();
}

// Each member has the stats of all, and reports them even without a quorum. If the page's member does
// not, nothing is known of the others.
async function readStats() {
  try {
    const {members: reports = [], problems = [], header} = await call('pawl/maintenance/clusterstats');
    Object.assign(cluster, {reports, problems, reporter: header.member_id, statsFailure: undefined});
    setClock(Number(reports.find(({id}) => id === cluster.reporter)?.stats?.time_ms ?? Date.now()));
  } catch (failure) {
    const reports = failure.lacksQuorum || failure.isFromLogin ? [] : [{id: cluster.reporter, failure: failure.message}];
    Object.assign(cluster, {reports, problems: [], statsFailure: failure});
  }
  applyReports();
}

function applyReports() {
  for (const member of cluster.members) {
    const report = cluster.reports.find(({id}) => id === member.ID);
    member.failure = member.clientURLs ? report?.failure : 'not started yet';
    member.isUp = report !== undefined && !member.failure;
    member.stats = report?.stats;
    if (member.stats) {
      findRates(member);
    }
  }
}

const RATE_MS = 2000;

function findRates(member) {
  const {stats: now, measured: before} = member;
  const added = name => (now[name] ?? 0) - (before[name] ?? 0);
  if (before && added('clock_ms') >= 0 && added('clock_ms') < RATE_MS) {
    return;
  }
  member.measured = now;
  if (!before || added('clock_ms') < 0 || added('log_writes') < 0 || added('requests') < 0) {
    return; // the member has just started
  }
  member.requestRate = 1000 * added('requests') / added('clock_ms');
  member.entryRate = 1000 * Math.max(added('applied_index'), 0) / added('clock_ms');
  member.writeMs = added('log_writes') > 0 ? added('log_writes_us') / added('log_writes') / 1000 : undefined;
}

// Returns a responding member with the newest term, preferably one that has a leader.
const newest = () => cluster.members.filter(m => m.stats).sort(({stats: a}, {stats: b}) =>
  b.header.raft_term - a.header.raft_term || Boolean(b.leader) - Boolean(a.leader))[0];

export const isUp = member => member.isUp; // true even before its first stats arrive

export const leader = () => cluster.members.find(m => m.ID === newest()?.stats.leader && isUp(m));

const lagOf = member => leader()?.stats?.lags?.find(({member: id}) => id === member.ID);

// Returns the number of entries by which a member lags, or undefined if the leader has not reported it.
const lag = member => lagOf(member) && !lagOf(member).is_unknown ? Number(lagOf(member).entries ?? 0) : undefined;

function lagText(member) {
  const entries = lag(member), ms = Number(lagOf(member)?.ms ?? 0);
  return entries === undefined ? (lagOf(member) ? 'unknown' : '–') : entries === 0 ? 'none'
    : count(entries, 'entry', 'entries') + (ms > 0 ? `, ${milliseconds(ms)}` : '');
}

// ---- the view --------------------------------------------------------------

export function clusterView() {
  const {members} = cluster;
  return members.length > 0 && [
    h('div', {class: members.length > 7 ? 'overview large' : 'overview'},
      drawLinks(members.map(m =>
        ({id: m.ID, name: nameOf(m), role: roleOf(m), isLearner: m.isLearner, links: m.stats?.links}))),
      h('dl', {class: 'tiles'}, tiles().map(([name, value, note]) =>
        h('div', {class: 'card', 'data-tile': name}, h('dt', {}, name), h('dd', {}, value), h('dd', {class: 'hint'}, note))))),
    h('div', {class: 'card list members'}, drawTable(COLUMNS, members.map(member =>
      drawRow(COLUMNS, member, {key: member.ID, class: roleOf(member).replace(' ', '-'), 'data-member': member.name})))),
  ];
}

// Returns [[name, value, note]...].
function tiles() {
  const first = leader()?.stats ? leader() : newest();
  const stat = name => first ? number(first.stats[name] ?? 0) : '–';
  const readMs = cluster.failure ? undefined : usualReadMs();
  const backupTime = Math.max(...cluster.members.map(m => Number(m.stats?.backup_time ?? 0)));
  const isBackupLate = cluster.problems.some(({check, severity}) => check === 'backup' && severity === 'WARNING');
  return [
    ['Keys', stat('keys'), first && `at revision ${first.stats.header.revision}`],
    ['Changes', rateText(first?.entryRate), 'Raft entries applied'],
    ['Read latency', readMs === undefined ? '–' : milliseconds(readMs), 'from this browser'],
    ['Locks held', stat('locks_held'), first && `${stat('locks_waiting')} waiting`],
    ['Leases', stat('leases'), 'active'],
    ['Last backup', h('span', {class: isBackupLate && 'late'}, backupTime > 0 ? timeAgo(backupTime) : first ? 'None' : '–'),
     backupTime > 0 ? new Date(1000 * backupTime).toLocaleString([], {dateStyle: 'medium', timeStyle: 'short'})
       : first && 'since the members started'],
  ];
}

const nameOf = member => member.name || idOf(member.ID);

const rateText = rate => rate === undefined ? '–' : `${number(rate)}/s`;

function roleOf(member) {
  return !isUp(member) ? (member.failure ? 'no response' : 'unknown')
    : member === leader() ? 'leader' : member.isLearner ? 'learner' : 'follower';
}

const statColumn = (name, text) => ({name, isNumber: true, cell: member => member.stats ? text(member) : '–'});

const COLUMNS = [
  {name: 'Member', cell: nameOf},
  {name: 'Role', cell: member => h('span', {class: 'badge role'}, roleOf(member))},
  {name: 'Client URL', cell: member =>
    (member.clientURLs ?? ['not started yet']).map(url => h('p', {class: 'address'}, url))},
  {name: 'Lag', isNumber: true, cell: lagText},
  statColumn('Requests', ({requestRate}) => rateText(requestRate)),
  statColumn('Disk latency', ({writeMs}) => writeMs === undefined ? '–' : milliseconds(writeMs)),
  statColumn('Data size', ({stats}) => size(stats.db_bytes_in_use ?? 0)),
  statColumn('Free disk', ({stats}) => size(stats.disk_free_bytes ?? 0)),
  statColumn('Version', ({stats}) => stats.pawl_version),
];
