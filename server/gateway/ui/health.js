// health.js - whether the cluster is healthy, what is wrong, and what to do about it. The member
// checks the cluster (server/monitor/problems.c). This file adds the problems that only the
// browser can detect.

import {cluster, isUp, leader} from './cluster.js';
import {h} from './dom.js';
import {adviseOtherMembers, user} from './login.js';
import {count} from './text.js';

// Returns [{title, advice, serious}...], with the most important problem first.
function findProblems() {
  const {members, problems, failure, statsFailure} = cluster;
  const found = problems.filter(({severity}) => severity === 'ERROR' || severity === 'WARNING')
    .map(({title, advice, severity}) => ({title, advice, serious: severity === 'ERROR'}));

  if (statsFailure) {
    return [{serious: true, title: `${statsFailure.lacksQuorum ? '' : 'Your login cannot be renewed: '}${statsFailure.message}`,
             advice: 'This page can show no more until the member accepts your login. Before you change anything, ' +
        `run 'pawlctl doctor' with the endpoints of all members. ${adviseOtherMembers() || ''}`}];
  }
  if (failure?.code === 12) {
    return [{serious: true, title: 'This address serves only health checks and metrics',
             advice: 'Open a member’s client URL instead.'}];
  }
  if (isConfined()) {
    found.unshift({serious: true, title: `This page’s member failed a read: ${failure.message}`,
                   advice: adviseOtherMembers()});
    return found;
  }
  if (failure && !members.some(isUp)) {
    return [{serious: true, title: 'No member is reachable from this browser',
             advice: 'Check the network. If the members are down, restart them. ' +
        'If they are running, add this page’s origin to their --cors flag.'}];
  }
  if (failure && !lacksQuorum()) {
    found.unshift({serious: true, title: `Failed to read from the cluster: ${failure.message}`,
                   advice: 'If the problem persists, run \'pawlctl doctor\'.'});
  }
  return found;
}

// The page has failed, and has not tried all members, so the cluster may well be working.
const isConfined = () => cluster.failure && user !== undefined && adviseOtherMembers();

const lacksQuorum = () => cluster.statsFailure?.lacksQuorum || cluster.problems.some(({check}) => check === 'quorum');

const reporterName = () => cluster.members.find(m => m.ID === cluster.reporter && isUp(m))?.name ?? 'this member';

const CONNECTING = ['unknown', 'Connecting…', 'Connecting…'];

// Returns {level, word, title, problems}. `level` is a class of style.css, and `word` is the
// short form of `title`.
export function findHealth() {
  const {members, failure, statsFailure} = cluster, problems = findProblems();
  const warnings = count(problems.length, 'warning');
  const [level, word, title] =
    cluster.isOutdated ? CONNECTING
      : failure && !statsFailure && !members.some(isUp) ? ['bad', 'Unreachable', `${isConfined() ? 'This member' : 'The cluster'} is unreachable`]
        : lacksQuorum() ? ['bad', 'Member has no quorum', `There is no quorum on ${reporterName()}`]
          : problems.some(({serious}) => serious) ? ['bad', 'Needs attention', 'The cluster needs attention']
            : !members.some(isUp) ? CONNECTING
              : !leader() ? ['warn', 'No leader', 'The cluster has no leader']
                : problems.length > 0 ? ['warn', warnings, `The cluster is available, with ${warnings}`]
                  : ['good', 'Healthy', 'The cluster is healthy'];
  return {level, word, title, problems};
}

// With a problem, such as a broken link, the number of members does not show how many failures the
// cluster tolerates.
function describeMembers(isHealthy) {
  const {members} = cluster, voters = members.filter(m => !m.isLearner);
  const spare = voters.filter(isUp).length - (Math.floor(voters.length / 2) + 1);
  return members.length === 1 ? `${members[0].name} is the only member.` : [
    `${members.filter(isUp).length} of ${members.length} members are responding${lacksQuorum() ? ` to ${reporterName()}` : ''}.`,
    leader() && `${leader().name} is the leader.`,
    isHealthy && spare > 0 && `The cluster can tolerate the failure of ${count(spare, 'voting member')}.`,
  ].filter(Boolean).join(' ');
}

const MARKS = {
  good: 'M7 12.5l3.5 3.5 6.5-7.5',
  warn: 'M12 7v6M12 17v.01',
  bad: 'M8.5 8.5l7 7M15.5 8.5l-7 7',
  unknown: 'M7.5 12h.01M12 12h.01M16.5 12h.01',
};

// The advice has commands in single quotes.
const drawAdvice = advice => advice.split(/'(pawlctl [^']*)'/).map((part, i) => i % 2 ? h('code', {}, part) : part);

const drawProblem = ({title, advice, serious}) =>
  h('div', {key: title, class: `problem ${serious ? 'bad' : 'warn'}`},
    h('strong', {}, title), h('p', {}, drawAdvice(advice)));

// The cluster view begins with the overall health and all problems. The other views begin with the
// serious problems only.
export function drawHealth({level, title, problems}, isInFull) {
  return !isInFull ? problems.filter(({serious}) => serious).map(drawProblem) : [
    h('div', {key: 'verdict', class: `verdict ${level}`},
      h('svg', {viewBox: '0 0 24 24', 'aria-hidden': 'true'}, h('path', {d: MARKS[level]})),
      h('div', {}, h('h2', {}, title), cluster.members.some(isUp) && h('p', {class: 'hint'}, describeMembers(level === 'good')))),
    problems.map(drawProblem),
  ];
}
