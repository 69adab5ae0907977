// history.js - shows the value of a key and its changes, and follows them while the view is
// open.

import {changes, sleep, watch} from './api.js';
import {drawDifference, drawValue, exists} from './diff.js';
import {h, perFrame, timeAgo, update} from './dom.js';
import {changeButtons, revertButton} from './edit.js';
import {count, idOf, size, textOf} from './text.js';

const PAGE_VERSIONS = 500;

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
  if (known === 0 && list.length > 0 && list[0].version !== 1) {
    state.open.add(list[0].revision); // the last change is shown immediately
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
          break; // the next read reports the error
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

// ---- the view --------------------------------------------------------------

function describe(key, state, draw) {
  const {versions, failure, first} = state, current = versions[0];
  return [
    h('a', {key: 'back', href: '#/keys', class: 'back'}, '← All keys'),
    h('div', {key: 'value', class: 'card'},
      h('h2', {tabindex: -1}, textOf(key)),
      failure && h('p', {class: 'failure'}, failure.message),
      exists(current) ? [drawMetadata(current), drawValue(current), changeButtons(current)]
        : state.known && h('p', {class: 'hint'}, current ? `Deleted at revision ${current.revision}.` : 'Key not found.')),
    versions.length > 0 && h('div', {key: 'history', class: 'card'},
      h('div', {class: 'choice'},
        h('h3', {}, 'History'),
        h('select', {id: 'base', 'aria-label': 'History display mode', onchange: event => { state.base = event.target.value; draw(); }},
          h('option', {value: 'before'}, 'Compare with previous'),
          h('option', {value: 'now'}, 'Compare with current'),
          h('option', {value: 'none'}, 'Full value'))),
      h('ol', {class: 'history'}, versions.map((version, i) => drawVersion(state, version, i, draw))),
      !state.isComplete ? h('button', {onclick: state.showMore}, 'Show older changes')
        : first > 0 && h('p', {class: 'hint'}, `Revisions before ${first} were compacted.`)),
  ];
}

const drawMetadata = ({value, created, version, lease}) => h('p', {class: 'hint'},
  `${size(value.length)} · created at revision ${created}`,
  version > 1 && ` · changed ${count(version - 1, 'time')} since then`,
  lease !== '0' && [' · attached to lease ', h('a', {href: `#/leases/${idOf(lease)}`}, idOf(lease))]);

function drawVersion(state, version, i, draw) {
  const {open, versions} = state, [now] = versions;
  const isOpen = open.has(version.revision);
  const toggle = event => {
    if (event.target.open !== open.has(version.revision)) {
      open[event.target.open ? 'add' : 'delete'](version.revision);
      draw();
    }
  };
  const what = version.deleted ? 'deleted' : version.version === 1 ? 'created' : 'changed';
  return h('li', {key: version.revision}, h('details', {open: isOpen, ontoggle: toggle},
    h('summary', {}, h('strong', {}, `Revision ${version.revision}`), h('span', {class: `badge change ${what}`}, what),
      h('span', {class: 'hint'}, version.time > 0 && timeAgo(version.time), version.user && ` by ${version.user}`)),
    isOpen && [
      drawChange(state.base, version, versions[i + 1], now),
      i === 0 ? revertButton('Revert this change', now, versions[1]) : revertButton('Revert to this revision', now, version),
    ]));
}

function drawChange(base, version, before, now) {
  if (base === 'now') {
    return drawDifference(version, now);
  }
  if (base === 'before' && (before !== undefined || version.version === 1)) {
    return drawDifference(before, version);
  }
  return [
    base === 'before' && h('p', {class: 'hint'}, 'The previous revision is not loaded or has been compacted.'),
    exists(version) ? drawValue(version) : h('p', {class: 'hint'}, 'The key has no value at this revision.'),
  ];
}
