// cluster.js - polls the members, and shows them.

import {call, loadPageAgain, loginTime, member as server, repeat, useMember} from './api.js';
import {h} from './dom.js';
import {count, idOf, milliseconds, number, size} from './text.js';

const HISTORY_MS = 5 * 60 * 1000;

export const cluster = {
  members: [], // as the API has them, and what readFigures() adds
  problems: [], // as the API has them
  reads: [], // {time, ms}: linearizable reads; ms is NaN if one failed
  writes: [], // {time, ms}: writes to the Raft log of the leader
  failure: undefined, // of the last linearizable read
};

// Polls the members and their figures until the page is closed. changed() is called after each
// response.
export function readCluster(changed) {
  const forever = new AbortController().signal;
  for (const read of [readMembers, readFigures]) { // separately, because readMembers() waits for a quorum
    repeat(forever, async () => {
      await read();
      changed();
    });
  }
}

function keepRecent(list, entry) {
  list.push(entry);
  while (list[0].time < entry.time - HISTORY_MS) {
    list.shift();
  }
}

// The list comes from a linearizable read, so it also measures the quorum.
async function readMembers() {
  const start = performance.now();
  let list;
  try {
    list = await call('cluster/member/list', {linearizable: true});
    cluster.failure = undefined;
    if (cluster.members.length > 0 && loginTime < start) { // leave out reads that had to connect or log in
      keepRecent(cluster.reads, {time: Date.now(), ms: performance.now() - start});
    }
  } catch (failure) {
    cluster.failure = failure;
    keepRecent(cluster.reads, {time: Date.now(), ms: NaN});
    list = await call('cluster/member/list').catch(() => undefined);
  }
  if (list) {
    setMembers(list.members ?? []);
  }
}

function setMembers(list) {
  const addresses = members => members.flatMap(m => m.clientURLs ?? []);
  const known = addresses(cluster.members);
  if (known.length > 0 && addresses(list).some(url => !known.includes(url))) {
    loadPageAgain(); // the browser may connect only to addresses that the page came with
  }
  cluster.members = list.map(m => // the API leaves out what is false
    Object.assign(cluster.members.find(({ID}) => ID === m.ID) ?? {}, {isLearner: false}, m),
  ).sort((a, b) => (a.name ?? '').localeCompare(b.name ?? '', 'en', {numeric: true}));
  applyReports();
}

let reports = []; // of the last readFigures()

// Each member has the figures of all. If the current member does not respond, the page
// switches to another one.
async function readFigures() {
  const urls = cluster.members.flatMap(m => m.clientURLs ?? []).filter(url => /^http/i.test(url));
  for (const url of new Set([server, '', ...urls])) {
    try {
      const response = await call('pawl/maintenance/clusterfigures', {}, url);
      reports = response.members ?? [];
      cluster.problems = response.problems ?? [];
      useMember(url);
      break;
    } catch (failure) {
      reports = cluster.members.map(({ID}) => ({id: ID, failure: failure.message}));
      cluster.problems = [];
    }
  }
  applyReports();
}

function applyReports() {
  for (const member of cluster.members) {
    const report = reports.find(({id}) => id === member.ID);
    member.failure = member.clientURLs ? report?.failure : 'it has not started yet';
    member.isUp = report !== undefined && !member.failure;
    member.figures = report?.figures;
    if (member.figures) {
      findRates(member);
    }
  }
}

const RATE_MS = 2000;

function findRates(member) {
  const {figures: now, measured: before} = member;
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
  if (member === leader() && member.writeMs !== undefined) {
    keepRecent(cluster.writes, {time: Date.now(), ms: member.writeMs});
  }
}

// Returns a responding member with the newest term, preferably one that has a leader.
const newest = () => cluster.members.filter(m => m.figures).sort(({figures: a}, {figures: b}) =>
  b.header.raft_term - a.header.raft_term || Boolean(b.leader) - Boolean(a.leader))[0];

export const isUp = member => member.isUp; // true even before its first figures arrive

export const leader = () => cluster.members.find(m => m.ID === newest()?.figures.leader && isUp(m));

const lagOf = member => leader()?.figures?.lags?.find(({member: id}) => id === member.ID);

// Returns the number of entries that a member lacks, or undefined if the leader has not
// reported it.
const lag = member => lagOf(member) && !lagOf(member).is_unknown ? Number(lagOf(member).entries ?? 0) : undefined;

function lagText(member) {
  const entries = lag(member), ms = Number(lagOf(member)?.ms ?? 0);
  return entries === undefined ? (lagOf(member) ? 'unknown' : '–') : entries === 0 ? 'none'
    : count(entries, 'entry', 'entries') + (ms > 0 ? `, ${milliseconds(ms)}` : '');
}

// ---- the view --------------------------------------------------------------

export function clusterView() {
  const first = leader()?.figures ? leader() : newest();
  const figure = name => number(first ? Number(first.figures[name] ?? 0) : NaN);
  const facts = [
    ['Keys', figure('keys')],
    ['Revision', first?.figures.header.revision ?? '?'],
    ['Changes', `${number(first?.entryRate ?? NaN)}/s`],
    ['Locks held', figure('locks_held')],
    ['Waiting for locks', figure('locks_waiting')],
    ['Leases', figure('leases')],
  ].map(([name, value]) => [name, /NaN/.test(value) ? '–' : value]);
  return [
    h('h2', {}, 'Members'),
    h('ul', {class: 'cards members'}, cluster.members.map(memberCard)),
    h('h2', {}, 'Data'),
    h('dl', {class: 'card facts'}, facts.map(fact)),
    h('h2', {}, 'Latency'),
    chart([
      ['read', 'Linearizable read, from this browser', cluster.reads],
      ['write', 'Write to the leader\u2019s disk, average', cluster.writes],
    ]),
  ];
}

const fact = ([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value));

function roleOf(member) {
  return !isUp(member) ? (member.failure ? 'no response' : 'connecting')
    : member === leader() ? 'leader' : member.isLearner ? 'learner' : 'follower';
}

function memberCard(member) {
  const {figures} = member;
  const facts = [['Lag', lagText(member)]];
  if (figures) {
    facts.push(
      ['Requests', member.requestRate === undefined ? '–' : `${number(member.requestRate)}/s`],
      ['Disk write', member.writeMs === undefined ? '–' : milliseconds(member.writeMs)],
      ['Data', size(Number(figures.db_bytes_in_use ?? 0))],
      ['Free disk', size(Number(figures.disk_free_bytes ?? 0))],
      ['Version', figures.pawl_version]);
  }
  const role = roleOf(member);
  return h('li', {key: member.ID, class: `card ${role.replace(' ', '-')}`, 'data-member': member.name},
    h('h3', {}, member.name || idOf(member.ID), h('span', {class: 'role'}, role)),
    h('p', {class: 'address'}, (member.clientURLs ?? ['not started yet']).join(' ')),
    h('dl', {class: 'facts'}, facts.map(fact)));
}

// ---- the chart -------------------------------------------------------------

const HEIGHT = 180, LEFT = 60, BOTTOM = 24;

function describe(name, points) {
  const times = points.map(p => p.ms).filter(ms => ms >= 0).sort((a, b) => a - b);
  const failed = points.length - times.length;
  return times.length === 0 ? `${name}: no figures yet`
    : `${name}: median ${milliseconds(times[times.length >> 1])}, ` +
      `longest ${milliseconds(times.at(-1))}${failed > 0 ? `, ${failed} failed` : ''}`;
}

// lines is [[class, name, points]...]. Failed reads are drawn as marks at the bottom. The
// scale is logarithmic, because the latencies of disks and networks differ by powers of ten.
function chart(lines) {
  const now = Date.now();
  const width = Math.min(document.body.clientWidth - 64, 1100); // text keeps its size
  const start = Math.min(...lines.flatMap(([, , points]) => points[0]?.time ?? now));
  const minutes = Math.min(Math.max(Math.ceil((now - start) / 60000), 1), HISTORY_MS / 60000);
  const logs = lines.flatMap(([, , points]) => points.filter(p => p.ms > 0).map(p => Math.log10(p.ms)));
  const low = Math.floor(Math.min(0, ...logs)), high = Math.ceil(Math.max(1, ...logs));
  const x = time => width - (width - LEFT) * (now - time) / (minutes * 60000);
  const y = ms => HEIGHT - BOTTOM - (HEIGHT - BOTTOM - 10) * (Math.log10(ms) - low) / (high - low);
  const curve = points => points.map((p, i) => Number.isNaN(p.ms) ? ''
    : `${i === 0 || Number.isNaN(points[i - 1].ms) ? 'M' : 'L'}${x(p.time).toFixed(1)} ${y(p.ms).toFixed(1)}`).join('');
  const powers = Array.from({length: high - low + 1}, (_, i) => 10 ** (low + i));
  const grid = powers.map(ms => [
    h('line', {x1: LEFT, x2: width, y1: y(ms), y2: y(ms)}),
    h('text', {x: LEFT - 8, y: y(ms) + 4, 'text-anchor': 'end'}, ms < 1000 ? `${ms} ms` : `${ms / 1000} s`),
  ]);
  const times = Array.from({length: minutes + 1}, (_, ago) =>
    h('text', {x: x(now - ago * 60000), y: HEIGHT - 4,
               'text-anchor': ago === 0 ? 'end' : ago === minutes ? 'start' : 'middle'},
      ago === 0 ? 'now' : `\u2212${ago} min`));
  return h('figure', {},
    h('svg', {viewBox: `0 0 ${width} ${HEIGHT}`, 'aria-hidden': 'true'}, grid, times,
      lines.map(([kind, , points]) => [
        h('path', {class: kind, d: curve(points)}),
        points.filter(p => Number.isNaN(p.ms)).map(p =>
          h('circle', {class: 'failed', cx: x(p.time), cy: y(powers[0]), r: 3})),
      ])),
    h('figcaption', {}, lines.map(([kind, name, points]) =>
      h('span', {class: `legend ${kind}`}, describe(name, points)))));
}
