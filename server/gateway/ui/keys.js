// keys.js - the tree of all keys, and the search. Only the open folders of the tree are read.

import {intersect, keysOf, range, readableRanges, readEach, repeat, sleep, user} from './api.js';
import {h, now, timeAgo, update} from './dom.js';
import {createButton} from './edit.js';
import {showHistory} from './history.js';
import {count, endOf, keyOf, number, pathOf, textOf} from './text.js';

const PAGE_KEYS = 500, CHILDREN = 200, MATCHES_MAX = 100, SEARCH_PAGE_KEYS = 5000;
const SEARCH_PERIOD_MS = 60000, SEARCH_RETRY_MS = 2000; // a search reads all keys

// The open folders and the search text stay when another key is selected, but not for another user.
let folders, searched, owner;

export function showKeys(view, path, signal) {
  if (folders === undefined || owner !== user) {
    [folders, searched, owner] = [new Map([['', {children: CHILDREN}]]), '', user];
  }
  const selected = path === '' ? undefined : keyOf(path);
  const tree = h('div', {class: 'tree'}), results = h('div');
  const search = h('input', {type: 'search', id: 'search', autocomplete: 'off', spellcheck: 'false',
                             placeholder: 'Search keys', 'aria-label': 'Search keys'});
  const detail = h('section', {class: 'detail', 'aria-label': 'Key'});
  let searching = new AbortController();

  search.value = searched;
  search.oninput = () => {
    searching.abort();
    searching = new AbortController();
    searched = search.value;
    tree.hidden = searched !== '';
    const stop = AbortSignal.any([signal, searching.signal]);
    repeat(stop, () => searchKeys(results, search.value, selected, stop), SEARCH_PERIOD_MS);
  };
  search.oninput();
  view.replaceChildren(h('div', {class: selected === undefined ? 'keys' : 'keys selected'},
    h('section', {class: 'card browse', 'aria-label': 'All keys'},
      h('div', {class: 'tools'}, search, createButton()), results, tree),
    detail));
  showTree(tree, folders, selected, signal);
  if (selected === undefined) {
    detail.append(h('p', {class: 'card empty'}, 'Select a key to see its value and its history.'));
  } else {
    showHistory(detail, selected, signal);
  }
}

const link = (key, name, selected) =>
  h('a', {href: `#/keys/${pathOf(key)}`, 'aria-current': key === selected && 'true'}, name);

// ---- the tree --------------------------------------------------------------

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
      const slash = key.indexOf('/', prefix.length);
      const path = slash < 0 ? key : key.slice(0, slash + 1);
      const last = entries.at(-1);
      if (slash < 0) {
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

function showTree(element, folders, selected = '', signal) {
  for (let at = selected.indexOf('/'); at >= 0; at = selected.indexOf('/', at + 1)) {
    const folder = selected.slice(0, at + 1);
    folders.set(folder, folders.get(folder) ?? {children: CHILDREN});
  }

  let store, storeFailure; // the outcome of the last readStore()
  const load = async prefix => {
    const folder = folders.get(prefix);
    if (store === undefined || folder === undefined) {
      return; // the next poll reads the folder, unless it was closed
    }
    const {readable, version} = store;
    Object.assign(folder, await list(prefix, folder.children, readable).then(
      listed => ({...listed, version, failure: undefined}), failure => ({version: undefined, failure})));
  };
  const draw = () => signal.aborted || update(element, drawFolder(''));
  const toggle = async (prefix, open) => {
    if (open && !folders.has(prefix)) {
      folders.set(prefix, {children: CHILDREN});
      await load(prefix);
      draw();
    } else if (!open) {
      folders.delete(prefix);
    }
  };
  const nameOf = (path, prefix) => textOf(path.slice(prefix.length)) || '(empty)';
  const drawFolder = prefix => {
    const {entries = [], failure = storeFailure, more, revision} = folders.get(prefix) ?? {};
    if (failure) {
      return h('p', {class: 'failure'}, failure.message);
    }
    return [
      entries.length === 0 && h('p', {class: 'hint'}, store?.readable.length === 0
        ? 'You do not have permission to read any keys.' : revision && 'There are no keys.'),
      h('ul', {}, entries.map(entry => h('li', {key: entry.folder ?? `=${entry.key}`}, entry.folder
        ? h('details', {open: folders.has(entry.folder), ontoggle: event => toggle(entry.folder, event.target.open)},
            h('summary', {}, nameOf(entry.folder, prefix), ' ',
              h('span', {class: 'count'}, count(entry.size, 'key'))),
            folders.has(entry.folder) && drawFolder(entry.folder))
        : link(entry.key, nameOf(entry.key, prefix), selected)))),
      more && h('button', {onclick: async () => {
        folders.get(prefix).children += CHILDREN;
        await load(prefix);
        draw();
      }}, 'Show more'),
    ];
  };

  draw();
  repeat(signal, async () => {
    [store, storeFailure] = await readStore().then(value => [value], failure => [undefined, failure]);
    if (!signal.aborted) {
      await readEach([...folders.keys()].filter(prefix => folders.get(prefix).version !== store?.version), load);
    }
    draw();
  });
}

// ---- the search ------------------------------------------------------------

// Shows the keys that contain the text, among those that the user may read.
async function searchKeys(element, text, selected, signal) {
  const found = [], wanted = text.toLowerCase();
  let total = 0, isComplete = true, failure;

  await sleep(200); // debounce typing
  if (signal.aborted || text === '') {
    update(element);
    return;
  }
  const start = now();
  try {
    for await (const {pairs} of keysOf(await readableRanges(), SEARCH_PAGE_KEYS)) {
      found.push(...pairs.filter(({key}) => textOf(key).toLowerCase().includes(wanted)));
      total += pairs.length;
      isComplete = found.length <= MATCHES_MAX;
      if (signal.aborted || !isComplete) {
        break;
      }
    }
  } catch (error) {
    failure = error;
  }
  if (signal.aborted) {
    return;
  }
  const shown = found.slice(0, MATCHES_MAX);
  update(element,
    h('p', {role: 'status', class: failure ? 'failure' : 'hint'}, failure ? failure.message
      : isComplete ? `${count(found.length, 'match', 'matches')} in ${count(total, 'key')}`
        : `The first ${number(shown.length)} matches:`),
    !failure && h('p', {class: 'hint'}, 'Searched ', timeAgo(start)),
    h('ul', {}, shown.map(({key}) => h('li', {key}, link(key, textOf(key), selected)))));
  return failure && SEARCH_RETRY_MS;
}
