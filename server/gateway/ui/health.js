// health.js - whether the cluster is healthy, what is wrong, and what to do about it. The member
// checks the cluster (server/monitor/problems.c). This file adds the problems that only the
// browser can detect.

import {cluster, isUp, leader} from './cluster.js';
import {h} from './dom.js';
import {clientUrls} from './flags.js';
import {isChecked} from './poll.js';
import {count} from './text.js';

// Returns links to the current view on the other members, or false if there are none. It leaves out the members
// that do not respond, unless that is all of them: the page's member may be the one that is cut off.
export function drawOtherPages() {
  const {members, reporter} = cluster; // the sign-in form has no member list
  const others = members.filter(({ID}) => ID !== reporter), responding = others.filter(({failure}) => !failure);
  const isAlone = others.length > 0 && responding.length === 0;
  const urls = (members.length > 0 ? (isAlone ? others : responding).flatMap(m => m.clientURLs ?? []) : clientUrls)
    .filter(url => /^https?:/i.test(url) && url !== location.origin);
  return urls.length > 0 && [
    isAlone ? 'No other member responds to this one. If they are running, and only cut off from it, open ' : 'To use another member, open ',
    urls.map((url, i) => [i > 0 && ' or ', h('a', {href: `${url}/ui/${location.hash}`}, url)]), '.'];
}

// Returns the reason why the page cannot read from its member, as a problem, or undefined.
function findOwnProblem() {
  const {statsFailure, isOverdue} = cluster, failure = statsFailure ?? cluster.failure;
  const problem = (title, advice) => ({title, advice: `${advice} `, serious: Boolean(failure), isOwn: true});
  if (statsFailure?.lacksQuorum || statsFailure?.isFromLogin) {
    return problem(`${failure.lacksQuorum ? '' : 'Your login cannot be renewed: '}${failure.message}`,
      'This page can show no more until the member accepts your login. Before you change anything, ' +
      'run \'pawlctl doctor\' with the endpoints of all members.');
  }
  if (failure?.message === 'HTTP status 401') { // pawld's own errors have a message
    return {title: 'A proxy has rejected its password', advice: 'Reload the page to enter it again.', serious: true};
  }
  if (failure?.code === 12) {
    return problem('This address serves only health checks and metrics', 'Open a member’s client URL instead.');
  }
  const mayRejectCertificate = failure?.message === 'cannot connect' && location.protocol === 'https:';
  return failure ? problem(`This page’s member failed a read: ${failure.message}`, 'The page keeps trying.' +
      (mayRejectCertificate ? ' If the member is running, your certificate may have expired or been revoked.' : ''))
    : isOverdue ? problem('This page’s member is slow to complete a read', 'The page keeps trying.') : undefined;
}

const lacksQuorum = () => cluster.statsFailure?.lacksQuorum || cluster.problems.some(({check}) => check === 'quorum');

const reporterName = () => cluster.members.find(m => m.ID === cluster.reporter && isUp(m))?.name ?? 'this member';

const CONNECTING = ['unknown', 'Connecting…', 'Connecting…'];

// Returns {level, word, title, problems, isOld}. `level` is a class of style.css, and `word` is the
// short form of `title`. isOld says that the view may not be current.
export function findHealth() {
  const {members, statsFailure} = cluster, own = findOwnProblem();
  const reported = cluster.problems.filter(({severity}) => severity === 'ERROR' || severity === 'WARNING')
    .map(({title, advice, severity}) => ({title, advice, serious: severity === 'ERROR'}));
  const problems = own ? [...reported, own] : reported, warnings = count(reported.length, 'warning');
  const [level, word, title] =
    !isChecked() ? CONNECTING
      : lacksQuorum() ? ['bad', 'Member has no quorum', `There is no quorum on ${reporterName()}`]
        : statsFailure ? ['bad', 'Disconnected', 'This page cannot read from its member']
          : problems.some(({serious}) => serious) ? ['bad', 'Needs attention', 'The cluster needs attention']
            : own ? ['warn', 'Waiting', 'This page is waiting for its member']
              : !members.some(isUp) ? CONNECTING
                : !leader() ? ['warn', 'No leader', 'The cluster has no leader']
                  : reported.length > 0 ? ['warn', warnings, `The cluster is available, with ${warnings}`]
                    : ['good', 'Healthy', 'The cluster is healthy'];
  return {level, word, title, problems, isOld: !isChecked() || own !== undefined};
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

const drawProblem = ({title, advice, serious, isOwn}) =>
  h('div', {key: title, class: `problem ${serious ? 'bad' : 'warn'}`},
    h('strong', {}, title), h('p', {}, drawAdvice(advice), isOwn && drawOtherPages()));

// The cluster view begins with the overall health and all problems. The other views begin with the
// serious problems only, and with that of the page's member.
export function drawHealth({level, title, problems}, isInFull) {
  return !isInFull ? problems.filter(({serious, isOwn}) => serious || isOwn).map(drawProblem) : [
    h('div', {key: 'verdict', class: `verdict ${level}`},
      h('svg', {viewBox: '0 0 24 24', 'aria-hidden': 'true'}, h('path', {d: MARKS[level]})),
      h('div', {}, h('h2', {}, title),
        cluster.members.some(isUp) && (!cluster.isOverdue || lacksQuorum()) && h('p', {class: 'hint'}, describeMembers(level === 'good')))),
    problems.map(drawProblem),
  ];
}
