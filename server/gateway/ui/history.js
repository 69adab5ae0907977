// history.js - shows the value of a key and its changes, and follows them while the view is
// open.

import {changes, range, refresh, repeat} from './api.js';
import {drawDifference, drawValue, exists} from './diff.js';
import {h, perFrame, timeAgo, update} from './dom.js';
import {changeButtons, revertButton} from './edit.js';
import {count, idOf, size, textOf} from './text.js';

// One page of the history ends at the first of these limits, but has at least two versions.
const PAGE_VERSIONS = 500, PAGE_BYTES = 1e6;

export function showHistory(element, key, signal) {
  const state = {
    current: undefined, // the newest version: a pair (api.js), or deleted
    versions: [], // the newest first, without a gap; they are read after `current`
    more: false, // the store has older versions
    pages: 1, pagesRead: 0,
    clusterId: undefined, first: undefined, // where the versions come from, and the compacted revision
    base: 'before', open: new Set(), failure: undefined, historyFailure: undefined,
  };
  const draw = perFrame(() => signal.aborted || update(element, describe(key, state, draw)));
  let reading; // the history is read in the background, so that it never delays a new value

  draw();
  repeat(signal, async () => {
    state.failure = await readCurrent(key, state).catch(failure => failure);
    if (!state.failure && (state.versions[0]?.revision !== state.current?.revision || state.pagesRead < state.pages)) {
      reading ??= readVersions(key, state).catch(failure => failure).then(failure => {
        [reading, state.historyFailure] = [undefined, failure];
        draw();
      });
    }
    draw();
  });
}

// The value may be large, so it is read only if the key has changed.
async function readCurrent(key, state) {
  const {pairs: [pair], clusterId} = await range(key, undefined, {keys_only: true});
  if (clusterId !== state.clusterId) { // after a restore, a revision may mean another change
    Object.assign(state, {clusterId, current: undefined, versions: [], first: undefined, pagesRead: 0});
  }
  if (pair === undefined || pair.revision !== state.current?.revision) {
    const {list, compacted} = await changes(key, 0, 1);
    Object.assign(state, {current: list[0], first: compacted});
  }
}

// Replaces state.versions with the history that begins with state.current. The old versions are reused only
// after the new ones have reached one of them, because a compaction may have left a gap.
async function readVersions(key, state) {
  const {current, versions: old, pages, clusterId} = state, versions = [];
  let batch = current ? [current] : [], more = current !== undefined, compacted = 0;
  let bytes = 0;
  const isFull = () => versions.length >= pages * PAGE_VERSIONS || versions.length >= 2 * pages && bytes >= pages * PAGE_BYTES;
  for (;;) {
    while (batch.length > 0 && !isFull()) {
      bytes += batch[0].value?.length ?? 0;
      versions.push(batch.shift());
    }
    if (isFull() || !more) {
      break;
    }
    const last = versions.at(-1).revision, next = old.findIndex(({revision}) => revision === last) + 1;
    // The requests grow gradually, because the size of the older values is unknown.
    ({list: batch, more, compacted = compacted} = next > 0 && next < old.length ? {list: old.slice(next), more: state.more}
      : await changes(key, last, versions.length));
  }
  if (clusterId !== state.clusterId) {
    return;
  }
  if (old.length === 0 && versions.length > 0 && versions[0].version !== 1) {
    state.open.add(versions[0].revision); // the last change is shown immediately
  }
  Object.assign(state, {versions, more: more || batch.length > 0, pagesRead: pages, first: Math.max(state.first, compacted)});
}

// ---- the view --------------------------------------------------------------

function describe(key, state, draw) {
  const {current, versions, failure = state.historyFailure, first} = state;
  const showMore = () => {
    state.pages++;
    refresh();
  };
  return [
    h('a', {key: 'back', href: '#/keys', class: 'back'}, '← All keys'),
    h('div', {key: 'value', class: 'card'},
      h('h2', {tabindex: -1}, textOf(key)),
      failure && h('p', {class: 'failure'}, failure.message, first !== undefined && '. What is shown below may be out of date.'),
      exists(current) ? [drawMetadata(current), drawValue(current), changeButtons(current)]
        : first !== undefined && h('p', {class: 'hint'}, current ? `Deleted at revision ${current.revision}.` : 'Key not found.')),
    versions.length > 0 && h('div', {key: 'history', class: 'card'},
      h('div', {class: 'choice'},
        h('h3', {}, 'History'),
        h('select', {id: 'base', 'aria-label': 'History display mode', onchange: event => { state.base = event.target.value; draw(); }},
          h('option', {value: 'before'}, 'Compare with previous'),
          h('option', {value: 'now'}, 'Compare with current'),
          h('option', {value: 'none'}, 'Full value'))),
      h('ol', {class: 'history'}, versions.map((version, i) => drawVersion(state, version, i, draw))),
      state.more ? h('button', {onclick: showMore}, 'Show older changes')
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
