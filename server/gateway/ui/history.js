// history.js - shows the value of a key and its changes, and follows them while the view is open.

import {changes, range} from './api.js';
import {drawDifference, drawValue, exists} from './diff.js';
import {drawName, h, perFrame, timeAgo, update} from './dom.js';
import {changeButtons, revertButton} from './edit.js';
import {refresh, repeat} from './poll.js';
import {count, isJson, leaseIdOf, size} from './text.js';

// One page of the history ends at the first of these limits, but has at least two versions.
const PAGE_VERSIONS = 500, PAGE_BYTES = 1e6;

export function showHistory(element, key, signal) {
  const state = {
    current: undefined, // the newest version: a pair (api.js), or deleted
    versions: [], // the newest first, without a gap; they are read after `current`
    more: false, // the store has older versions
    pages: 1, pagesRead: 0,
    clusterId: undefined, first: undefined, // where the versions come from, and the compacted revision
    base: 'before', isFormatted: false, open: new Set(), failure: undefined, historyFailure: undefined,
  };
  const draw = perFrame(() => signal.aborted || update(element, describe(key, state, draw)));
  let reading; // the history is read in the background, so that it never delays a new value
  let drawn; // the result of the last poll that was drawn; a large value takes long to draw

  draw();
  repeat(signal, async () => {
    state.failure = await readCurrent(key, state).catch(failure => failure);
    if (state.failure?.code === 7) { // the user may no longer read the key
      forget(state, undefined);
    }
    if (!state.failure && (state.versions[0]?.revision !== state.current?.revision || state.pagesRead < state.pages)) {
      reading ??= readVersions(key, state).catch(failure => failure).then(failure => {
        [reading, state.historyFailure] = [undefined, failure];
        draw();
      });
    }
    const result = JSON.stringify([state.clusterId, state.current?.revision, state.first, state.failure?.message]);
    if (result !== drawn) {
      drawn = result;
      draw();
    }
  });
}

const forget = (state, clusterId) => Object.assign(state, {clusterId, current: undefined, versions: [], first: undefined, pagesRead: 0});

// The value may be large, so it is read only if the key has changed.
async function readCurrent(key, state) {
  const {pairs: [pair], clusterId} = await range(key, undefined, {keys_only: true});
  if (clusterId !== state.clusterId) { // after a restore, a revision may mean another change
    forget(state, clusterId);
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

const BASES = {before: 'Compare with previous', now: 'Compare with current', none: 'Full value'};

function describe(key, state, draw) {
  const {current, versions, failure = state.historyFailure, first} = state;
  const showMore = () => {
    state.pages++;
    draw();
    refresh();
  };
  return [
    h('a', {key: 'back', href: '#/keys', class: 'back'}, '← All keys'),
    h('div', {key: 'value', class: 'card'},
      h('h2', {tabindex: -1}, drawName(key)),
      failure && h('p', {class: 'failure'}, failure.message, first !== undefined && '. What is shown below may be out of date.'),
      exists(current) ? [drawValue(current, state.isFormatted, [drawMetadata(current), drawFormatChoice(state, draw)]), changeButtons(current)]
        : h('p', {class: 'hint'}, first === undefined ? !failure && 'Loading…' : current ? `Deleted at revision ${current.revision}.`
          : ['Key not found.', first > 0 && ` If it was deleted at or before revision ${first}, its history has been compacted.`])),
    current && versions.length === 0 && !failure && h('p', {key: 'loading', class: 'card hint'}, 'Loading the history…'),
    versions.length > 0 && h('div', {key: 'history', class: 'card'},
      h('div', {class: 'choice'},
        h('h3', {}, 'History'),
        h('select', {id: 'base', 'aria-label': 'History display mode', onchange: event => { state.base = event.target.value; draw(); }},
          Object.entries(BASES).map(([value, name]) => h('option', {value, selected: value === state.base}, name)))),
      h('ol', {class: 'history'}, versions.map((version, i) => drawVersion(state, version, i, draw))),
      state.pagesRead < state.pages ? h('p', {class: 'hint'}, 'Loading older changes…')
        : state.more ? h('button', {onclick: showMore}, 'Show older changes')
          : first > 0 && h('p', {class: 'hint'}, `Revisions before ${first} were compacted, so older changes may be missing.`)),
  ];
}

const drawFormatChoice = (state, draw) => (state.isFormatted || isJson(state.current.value)) &&
  h('label', {}, h('input', {type: 'checkbox', id: 'format', checked: state.isFormatted, onchange: event => {
    state.isFormatted = event.target.checked;
    draw();
  }}), 'Format JSON');

const drawMetadata = ({value, created, version, lease}) => h('p', {class: 'hint'},
  `${size(value.length)} · created at revision ${created}`,
  version > 1 && ` · changed ${count(version - 1, 'time')} since then`,
  lease !== '0' && [' · attached to lease ', h('a', {href: `#/leases/${leaseIdOf(lease)}`}, leaseIdOf(lease))]);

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
      drawChange(state, version, versions[i + 1], now),
      i === 0 ? revertButton('Revert this change', now, versions[1]) : revertButton('Revert to this revision', now, version),
    ]));
}

function drawChange({base, isFormatted}, version, before, now) {
  if (base === 'now') {
    return version === now ? h('p', {class: 'hint'}, 'This is the current revision.') : drawDifference(version, now, isFormatted);
  }
  if (base === 'before' && (before !== undefined || version.version === 1)) {
    return drawDifference(before, version, isFormatted);
  }
  return [
    base === 'before' && h('p', {class: 'hint'}, 'The previous revision is not loaded or has been compacted.'),
    exists(version) ? drawValue(version, isFormatted) : h('p', {class: 'hint'}, 'The key has no value at this revision.'),
  ];
}
