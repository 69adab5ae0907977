// links.js - draws the members, and the links between them. Each member reports whether the
// others respond to it, so a link has two reports.

import {h} from './dom.js';
import {count} from './text.js';

const BOX_WIDTH = 104, BOX_HEIGHT = 46, NAME_MAX = 11;

// A link is broken if one of its ends reports a failure. It is unknown without any report: both
// members are down, or the link has changed in the last seconds.
function linkOf(a, b) {
  const reports = [[a, b], [b, a]].flatMap(([from, to]) => (from.links ?? [])
    .filter(({member}) => member === to.id)
    .map(({failure}) => failure && `${from.name} cannot reach ${to.name}: ${failure}`));
  const failures = reports.filter(Boolean);
  const state = failures.length > 0 ? 'broken' : reports.length > 0 ? 'working' : 'unknown';
  return {a, b, state, text: failures.join('; ') || `The link between ${a.name} and ${b.name} is ${state}`};
}

// A learner needs only its link to the leader. Its other links are drawn only if they are broken.
function isDrawn({a, b, state}) {
  return !a.isLearner && !b.isLearner || a.role === 'leader' || b.role === 'leader' || state === 'broken';
}

function drawLink({a, b, state, text}) {
  const x = (a.x + b.x) / 2, y = (a.y + b.y) / 2;
  return h('g', {key: `${a.id} ${b.id}`, class: `link ${state}`, 'data-link': `${a.name} ${b.name}`},
    h('title', {}, text),
    h('line', {x1: a.x, y1: a.y, x2: b.x, y2: b.y}),
    state === 'broken' && [h('circle', {cx: x, cy: y, r: 9}), h('path', {d: `M${x - 3} ${y - 3}l6 6m0 -6l-6 6`})]);
}

// A long name keeps its end, because the names of members often differ only there.
const shorten = name => name.length <= NAME_MAX ? name : `${name.slice(0, 4)}…${name.slice(5 - NAME_MAX)}`;

const drawMember = ({id, name, role, x, y}) =>
  h('g', {key: id, class: `node is-${role.replace(' ', '-')}`},
    h('title', {}, name),
    h('rect', {x: x - BOX_WIDTH / 2, y: y - BOX_HEIGHT / 2, width: BOX_WIDTH, height: BOX_HEIGHT, rx: 10}),
    h('text', {x, y: y - 2}, shorten(name)),
    h('text', {x, y: y + 14}, role));

function describe(links) {
  const n = state => links.filter(link => link.state === state).length;
  return links.length === 0 ? 'There are no links to other members.'
    : n('broken') > 0 ? `${n('broken')} of ${count(links.length, 'link')} ${n('broken') === 1 ? 'is' : 'are'} broken.`
      : n('unknown') > 0 ? `Waiting for the status of ${count(n('unknown'), 'link')}.`
        : links.length === 1 ? 'The link is working.' : `All ${links.length} links are working.`;
}

// members is [{id, name, role, isLearner, links}...]. They are placed on an ellipse.
export function drawLinks(members) {
  const n = members.length, radius = Math.max(116, 29 * n);
  const nodes = members.map((member, i) => {
    const angle = 2 * Math.PI * (i / n + (n === 2 ? 1 / 4 : 0));
    return {...member, x: -radius * Math.sin(angle), y: -.75 * radius * Math.cos(angle)};
  });
  const links = nodes.flatMap((a, i) => nodes.slice(i + 1).map(b => linkOf(a, b))).filter(isDrawn);
  const ys = nodes.map(({y}) => y), top = Math.min(...ys) - BOX_HEIGHT / 2 - 2;
  const width = 2 * radius + BOX_WIDTH + 4, height = Math.max(...ys) + BOX_HEIGHT / 2 + 2 - top;
  return h('figure', {class: 'card links'},
    h('h3', {}, 'Peer links'),
    h('svg', {viewBox: `${-width / 2} ${top} ${width} ${height}`, width, role: 'img',
              'aria-label': links.filter(({state}) => state === 'broken').map(({text}) => text).join('. ') || 'Cluster members'},
      links.map(drawLink), nodes.map(drawMember)),
    h('figcaption', {class: 'hint'}, describe(links)));
}
