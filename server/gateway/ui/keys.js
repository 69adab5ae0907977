// keys.js - the tree of all keys, and the search. Only the open folders of the tree are read.

import {intersect, keysOf, range, readableRanges, readEach} from './api.js';
import {drawName, h, now, timeAgo, update} from './dom.js';
import {createButton} from './edit.js';
import {showHistory} from './history.js';
import {refresh, repeat, sleep, succession} from './poll.js';
import {count, endOf, keyOf, matcher, number, pathOf, textOf} from './text.js';

const PAGE_KEYS = 500, CHILDREN = 200, MATCHES = 100, SEARCH_PAGE_KEYS = 5000;
const SEARCH_PERIOD_MS = 60000, SEARCH_RETRY_MS = 2000; // a search reads all keys

// The open folders and the search text stay during a visit to another view.
let folders, searched;

export function forgetKeys() {
  [folders, searched] = [new Map([['', {children: CHILDREN}]]), ''];
}

export function showKeys(view, path, signal) {
  const tree = h('div', {class: 'tree'}), results = h('div');
  const search = h('input', {type: 'search', id: 'search', autocomplete: 'off', spellcheck: 'false',
                             placeholder: 'Search keys', 'aria-label': 'Search keys'});
  const detail = h('section', {class: 'detail', 'aria-label': 'Key'});
  const both = h('div', {class: 'keys'},
    h('section', {class: 'card browse', 'aria-label': 'All keys', onkeydown: moveInList},
      h('div', {class: 'tools'}, search, createButton()), results, tree),
    detail);
  const selection = {key: undefined};
  const selectInTree = showTree(tree, folders, selection, signal);
  const nextSearch = succession(signal), nextDetail = succession(signal);
  let drawResults;

  search.value = searched;
  search.oninput = () => {
    searched = search.value;
    tree.hidden = searched.trim() !== '';
    drawResults = showSearch(results, searched.trim(), selection, nextSearch());
    if (!tree.hidden) {
      selectInTree();
    }
  };
  const setPath = next => {
    const stop = nextDetail();
    selection.key = next === '' ? undefined : keyOf(next);
    both.classList.toggle('selected', next !== '');
    drawResults();
    selectInTree();
    detail.replaceChildren();
    if (next === '') {
      detail.append(h('p', {class: 'card empty'}, 'Select a key to see its value and its history.'));
    } else {
      showHistory(detail, selection.key, stop);
    }
  };
  view.replaceChildren(both);
  search.oninput();
  setPath(path);
  return {setPath};
}

// The arrow keys move through the keys and folders. Tab stops only at a few, so that it can leave a long list.
function moveInList(event) {
  const step = {ArrowDown: 1, ArrowUp: -1}[event.key];
  if (step) {
    const stops = [...event.currentTarget.querySelectorAll('input, button, a, summary')].filter(stop => stop.checkVisibility());
    stops[stops.indexOf(event.target) + step]?.focus();
    event.preventDefault();
  }
}

const link = (key, name, selected, i) =>
  h('a', {href: `#/keys/${pathOf(key)}`, 'aria-current': key === selected && 'true', tabindex: i > 0 && key !== selected && -1}, name);

// ---- the tree --------------------------------------------------------------

// Returns the key itself if it is directly below the prefix, and otherwise its folder there.
function entryOf(prefix, key) {
  const slash = key.indexOf('/', prefix.length);
  return slash < 0 ? {key} : {folder: key.slice(0, slash + 1)};
}

const pathOfEntry = ({key, folder}) => folder ?? key;

// Lists what is directly below a prefix: keys, and folders, which end with '/'. Each request
// skips the rest of the folder in which the previous page ended, so folders may have any size.
async function listRange(prefix, [from, end], children, revision) {
  const entries = [];
  let folder;
  for (;;) {
    const page = await range(from, end, {limit: PAGE_KEYS, keys_only: true, revision});
    revision ??= page.revision;
    // The folder has the keys that were left at its start (`size`), minus those left now (`count`).
    if (folder) {
      folder.size -= page.count;
    }
    page.pairs.forEach(({key}, i) => {
      const {folder: path} = entryOf(prefix, key), last = entries.at(-1);
      if (path === undefined) {
        entries.push({key});
      } else if (last?.folder !== path) {
        entries.push({folder: path, size: 1, left: page.count - i});
      } else {
        last.size++;
      }
    });
    folder = entries.at(-1)?.folder && entries.at(-1);
    if (!page.more || entries.length > children) {
      if (page.more && folder) {
        entries.pop(); // its size is not known yet
      }
      return {entries, revision, more: page.more};
    }
    from = folder ? endOf(folder.folder) : page.pairs.at(-1).key + '\0';
    if (folder) {
      folder.size = folder.left;
      if (end !== '\0' && from >= end) {
        return {entries, revision, more: false};
      }
    }
  }
}

// Lists a prefix within the ranges that the user may read. A folder may span several of them.
async function list(prefix, children, readable) {
  const entries = [];
  let revision, more = false;
  for (const range of intersect(readable, prefix || '\0', endOf(prefix))) {
    more ||= entries.length > children;
    if (more) {
      break;
    }
    const part = await listRange(prefix, range, children - entries.length, revision);
    const last = entries.at(-1);
    if (last?.folder && last.folder === part.entries[0]?.folder) {
      last.size += part.entries.shift().size;
    }
    entries.push(...part.entries);
    ({revision, more} = part);
  }
  return {entries, revision, more};
}

// Returns the ranges that the user may read, and a text that changes whenever the tree may have changed.
async function readStore() {
  const readable = await readableRanges();
  const {clusterId, revision} = readable.length === 0 ? {} : await range(...readable[0], {count_only: true});
  return {readable, version: JSON.stringify([clusterId, revision, readable])};
}

// Returns true if the key is below the prefix, but after the entries that were listed.
const isLate = (key, prefix, {entries, more}) => Boolean(more && key?.startsWith(prefix) &&
  pathOfEntry(entryOf(prefix, key)) > pathOfEntry(entries.at(-1)));

// Like list(). `late` has the entry that leads to the selected key, if the list ends before it.
async function listWith(selected, prefix, children, readable) {
  const listed = await list(prefix, children, readable);
  if (!isLate(selected, prefix, listed)) {
    return {...listed, late: []};
  }
  const {key, folder} = entryOf(prefix, selected);
  const ranges = intersect(readable, folder ?? key, folder ? endOf(folder) : `${key}\0`);
  return {...listed, late: (await list(prefix, 1, ranges)).entries};
}

// Returns a function to call after each change of selection.key. It opens the folders of that key, and
// scrolls to it.
function showTree(element, folders, selection, signal) {
  let store, storeFailure; // the outcome of the last readStore()
  let needsScroll = false;
  const isOutdated = prefix => {
    const folder = folders.get(prefix);
    return folder.version !== store?.version || isLate(selection.key, prefix, folder) && folder.listedFor !== selection.key;
  };
  const load = async prefix => {
    const folder = folders.get(prefix);
    if (store === undefined || folder === undefined) {
      return; // the next poll reads the folder, unless it was closed
    }
    const {readable, version} = store, {children} = folder, listedFor = selection.key;
    const outcome = await listWith(listedFor, prefix, children, readable).then(
      listed => ({...listed, version, listedFor, failure: undefined}), failure => ({version: undefined, failure}));
    if (folder.children === children) { // otherwise a longer list has been requested meanwhile
      Object.assign(folder, outcome);
    }
  };
  const draw = () => {
    if (!signal.aborted) {
      update(element, drawFolder(''));
      const selected = needsScroll && element.querySelector('[aria-current]');
      if (selected) {
        needsScroll = false;
        selected.scrollIntoView({block: 'nearest'});
      }
    }
  };
  const toggle = async (prefix, open) => {
    if (open && !folders.has(prefix)) {
      folders.set(prefix, {children: CHILDREN});
      await load(prefix);
      draw();
    } else if (!open) {
      folders.delete(prefix);
    }
  };
  const nameOf = (path, prefix) => path === prefix ? '(empty)' : drawName(path.slice(prefix.length));
  const drawEntries = (key, entries, prefix) => h('ul', {key}, entries.map((entry, i) => h('li', {key: entry.folder ?? `=${entry.key}`}, entry.folder
    ? h('details', {open: folders.has(entry.folder), ontoggle: event => toggle(entry.folder, event.target.open)},
        h('summary', {tabindex: i > 0 && -1}, nameOf(entry.folder, prefix), ' ',
          h('span', {class: 'count'}, count(entry.size, 'key'))),
        folders.has(entry.folder) && drawFolder(entry.folder))
    : link(entry.key, nameOf(entry.key, prefix), selection.key, i))));
  const drawFolder = prefix => {
    const {entries = [], late = [], failure = prefix === '' && storeFailure, more, revision} = folders.get(prefix) ?? {};
    return [
      failure && h('p', {key: 'failure', class: 'failure'}, failure.message),
      entries.length === 0 && h('p', {class: 'hint'}, store?.readable.length === 0
        ? 'You do not have permission to read any keys.' : revision && 'There are no keys.'),
      drawEntries('first', entries, prefix),
      more && h('button', {onclick: async () => {
        folders.get(prefix).children = entries.length + CHILDREN;
        await load(prefix);
        draw();
      }}, 'Show more'),
      late.length > 0 && drawEntries('late', late, prefix),
    ];
  };

  repeat(signal, async () => {
    [store, storeFailure] = await readStore().then(value => [value], failure => [undefined, failure]);
    if (!signal.aborted) {
      await readEach([...folders.keys()].filter(isOutdated), load);
    }
    draw();
  });
  return () => {
    const {key = ''} = selection;
    for (let at = key.indexOf('/'); at >= 0; at = key.indexOf('/', at + 1)) {
      const folder = key.slice(0, at + 1);
      folders.set(folder, folders.get(folder) ?? {children: CHILDREN});
    }
    for (const details of element.querySelectorAll('details')) { // update() leaves `open` to the user
      details.open ||= key.startsWith(details.parentNode.key);
    }
    needsScroll = true;
    draw();
    if (store !== undefined && [...folders.keys()].some(isOutdated)) {
      refresh();
    }
  };
}

// ---- the search ------------------------------------------------------------

// Returns the keys that contain the text, among those that the user may read. It stops once it has
// found more than `limit`.
async function searchKeys(text, limit, signal) {
  const found = [], start = now(), matches = matcher(text);
  let total = 0;
  for await (const {pairs} of keysOf(await readableRanges(), SEARCH_PAGE_KEYS)) {
    found.push(...pairs.map(({key}) => key).filter(key => matches(textOf(key))));
    total += pairs.length;
    if (signal.aborted || found.length > limit) {
      break;
    }
  }
  return {keys: found.slice(0, limit), more: found.length > limit, total, start};
}

// Shows the results of a search until the signal aborts it. Returns the function that draws them.
function showSearch(element, text, selection, signal) {
  let limit = MATCHES, result, failure;
  const drawResult = ({keys, more, total, start}) => [
    h('p', {role: 'status', class: 'hint'},
      more ? `The first ${number(keys.length)} matches:` : `${count(keys.length, 'match', 'matches')} in ${count(total, 'key')}`),
    h('p', {class: 'hint'}, 'Searched ', timeAgo(start), keys.length === 0 && '. Only names are searched, not values.'),
    h('ul', {}, keys.map((key, i) => h('li', {key}, link(key, drawName(key), selection.key, i)))),
    more && h('button', {onclick: () => {
      limit = 2 * keys.length;
      refresh();
    }}, 'Show more'),
  ];
  const draw = () => signal.aborted || update(element, result ? drawResult(result)
    : text !== '' && h('p', {role: 'status', class: failure ? 'failure' : 'hint'}, failure?.message ?? 'Searching…'));

  draw();
  if (text !== '') {
    sleep(200).then(() => signal.aborted || repeat(signal, async () => { // the delay debounces typing
      [result, failure] = await searchKeys(text, limit, signal).then(value => [value], error => [undefined, error]);
      draw();
      return failure && SEARCH_RETRY_MS;
    }, SEARCH_PERIOD_MS));
  }
  return draw;
}
