// history.js - shows the value of a key and its changes, and follows them while the view is
// open.

import {changes, sleep, watch} from './api.js';
import {h, perFrame, update} from './dom.js';
import {changeButtons} from './edit.js';
import {count, difference, idOf, lines, size, textOf} from './text.js';

const PAGE_VERSIONS = 500, TEXT_MAX = 100000;

// Shows at most the last `max` changes.
export function showHistory(element, key, viewSignal, max = PAGE_VERSIONS) {
  const versions = []; // the newest first: pairs (api.js), or deleted
  const stop = new AbortController(), signal = AbortSignal.any([viewSignal, stop.signal]);
  const state = {versions, base: 'before', open: new Set(), isComplete: true};
  state.showMore = () => {
    stop.abort();
    showHistory(element, key, viewSignal, max + PAGE_VERSIONS);
  };
  const draw = perFrame(() => signal.aborted || update(element, describe(key, state, draw)));

  follow(key, signal, state, max, draw);
  draw();
}

// Adds the changes that are newer than state.versions. Returns the revision of the store.
async function readNewChanges(key, state, max) {
  const {versions} = state, known = versions[0]?.revision ?? 0;
  let page = await changes(key, 0);
  const {revision, list} = page;
  while (page.more && list.at(-1).revision > known && list.length < max) {
    page = await changes(key, list.at(-1).revision);
    list.push(...page.list);
  }
  versions.unshift(...list.filter(version => version.revision > known));
  if (versions.length > max || page.more && list.at(-1).revision > known) {
    versions.length = Math.min(versions.length, max);
    state.isComplete = false;
  }
  Object.assign(state, {first: page.compacted, known: revision, failure: undefined});
  return revision;
}

// Events have no time and no user, so the watch only shows when to read again.
async function follow(key, signal, state, max, draw) {
  while (!signal.aborted) {
    try {
      let revision = await readNewChanges(key, state, max);
      draw();
      for await (const response of watch(key, undefined, revision + 1, signal)) {
        if (response.canceled) {
          break; // the next read has the reason
        }
        if (response.events?.at(-1).kv.mod_revision > revision) {
          revision = await readNewChanges(key, state, max);
          draw();
        }
      }
    } catch (failure) {
      state.failure = failure;
      draw();
    }
    await sleep(1000);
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
      : first > 0 && h('p', {class: 'hint'}, `Revisions before ${first} were compacted.`),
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
      h('span', {class: 'count'}, ` ${version.time.toLocaleString()}${version.user ? ` by ${version.user}` : ''}`)),
    isOpen && drawDifference(state.base, version, versions[i + 1], versions[0])));
}

function drawDifference(base, version, before, now) {
  const edits = base === 'none' ? difference(shown(version), shown(version))
    : base === 'now' ? difference(shown(version), shown(now))
      : difference(shown(before), shown(version));
  const tags = {' ': 'span', '-': 'del', '+': 'ins'};
  return h('pre', {class: 'difference'}, edits.map(([sign, line]) =>
    h(tags[sign], {}, `${sign} ${line}`)));
}
