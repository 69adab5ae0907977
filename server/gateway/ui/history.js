// history.js - a key: its value, and how that changed, as long as the view is open.

import {pairOf, range, sleep, watch} from './api.js';
import {h, perFrame, update} from './dom.js';
import {changeButtons} from './edit.js';
import {count, difference, idOf, lines, size, textOf} from './text.js';

const PAGE_VERSIONS = 500, TEXT_MAX = 100000;

// At most the last `max` changes.
export function showHistory(element, key, viewSignal, max = PAGE_VERSIONS) {
  const versions = []; // the newest first: pairs (api.js), or deleted
  const stop = new AbortController(), signal = AbortSignal.any([viewSignal, stop.signal]);
  const state = {versions, base: 'before', open: new Set(), isComplete: true};
  state.showMore = () => {
    stop.abort();
    showHistory(element, key, viewSignal, max + PAGE_VERSIONS);
  };
  const draw = perFrame(() => signal.aborted || update(element, describe(key, state, draw)));
  const add = version => {
    versions.unshift(version);
    if (versions.length > max) {
      versions.pop();
      state.isComplete = false;
    }
  };

  follow(key, signal, state, add, draw);
  draw();
}

// One watch from the first revision that exists gives all of the history, also of
// keys that were deleted, and then each change as it happens.
async function follow(key, signal, state, add, draw) {
  let next = 1;
  while (!signal.aborted) {
    let pause = 1000;
    try {
      for await (const response of watch(key, undefined, next, signal)) {
        if (response.compact_revision) { // begin with the oldest value that exists
          state.first = Number(response.compact_revision);
          state.versions.length = 0;
          (await range(key, undefined, {revision: state.first})).pairs.forEach(add);
          next = state.first + 1;
          pause = 0;
          break;
        }
        if (response.canceled) {
          throw new Error(response.cancel_reason);
        }
        state.failure = undefined;
        state.known ??= Number(response.header.revision);
        for (const event of response.events ?? []) {
          const pair = pairOf(event.kv);
          add({...pair, deleted: event.type === 'DELETE',
               time: pair.revision > state.known ? new Date() : undefined});
          next = pair.revision + 1;
        }
        draw();
      }
    } catch (failure) {
      state.failure = failure;
      draw();
    }
    await sleep(pause);
  }
}

const shown = version => version === undefined || version.deleted ? undefined
  : lines(textOf(version.value.slice(0, TEXT_MAX)));

const cut = version => version.value.length > TEXT_MAX &&
  h('p', {class: 'hint'}, `The first ${size(TEXT_MAX)} of ${size(version.value.length)}.`);

// ---- the view --------------------------------------------------------------

function describe(key, state, draw) {
  const {versions, failure, first} = state, current = versions[0];
  const exists = current && !current.deleted;
  const facts = exists && [
    size(current.value.length),
    `created at revision ${current.created}`,
    current.version > 1 && `changed ${count(current.version - 1, 'time')} since then`,
  ].filter(Boolean).join(' · ');
  return [
    h('a', {href: '#/keys', class: 'back'}, '← All keys'),
    h('h2', {tabindex: -1}, textOf(key)),
    failure && h('p', {class: 'failure'}, failure.message),
    exists ? [
      h('p', {class: 'hint'}, facts, current.lease !== '0' && [' · deleted with lease ',
        h('a', {href: '#/leases'}, idOf(current.lease))]),
      h('pre', {class: 'value', tabindex: 0, 'aria-label': 'Value'}, shown(current) || '(empty)'),
      cut(current),
      changeButtons(current),
    ] : state.known && h('p', {}, current ? `Deleted at revision ${current.revision}.` : 'There is no such key.'),
    h('h3', {}, 'History'),
    h('p', {class: 'choice'},
      h('label', {for: 'base'}, 'Show '),
      h('select', {id: 'base', onchange: event => { state.base = event.target.value; draw(); }},
        h('option', {value: 'before'}, 'what changed'),
        h('option', {value: 'now'}, 'the difference from now'),
        h('option', {value: 'none'}, 'the whole value'))),
    h('ol', {class: 'history'}, versions.map((version, i) => drawVersion(state, version, i, draw))),
    !state.isComplete ? h('button', {onclick: state.showMore}, 'Show older changes')
      : first && h('p', {class: 'hint'}, `Revisions before ${first} were compacted.`),
  ];
}

function drawVersion(state, version, i, draw) {
  const {open, versions} = state;
  const isOpen = open.has(version.revision);
  const toggle = event => {
    if (event.target.open !== open.has(version.revision)) {
      open[event.target.open ? 'add' : 'delete'](version.revision);
      draw();
    }
  };
  const what = version.deleted ? 'deleted' : version.version === 1 ? 'created' : 'changed';
  return h('li', {key: version.revision}, h('details', {ontoggle: toggle},
    h('summary', {}, `Revision ${version.revision}`, ' ', h('span', {class: `change ${what}`}, what),
      version.time && h('span', {class: 'count'}, ` at ${version.time.toLocaleTimeString()}`)),
    isOpen && drawDifference(state.base, version, versions[i + 1], versions[0])));
}

function drawDifference(base, version, before, now) {
  const changes = base === 'none' ? difference(shown(version), shown(version))
    : base === 'now' ? difference(shown(version), shown(now))
      : difference(shown(before), shown(version));
  const tags = {' ': 'span', '-': 'del', '+': 'ins'};
  return h('pre', {class: 'difference'}, changes.map(([sign, line]) =>
    h(tags[sign], {}, `${sign} ${line}`)));
}
