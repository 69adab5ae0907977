// api.js - reads keys, their changes, and the ranges that the user may read.

import {call, user} from './login.js';

export const ALL_KEYS = [['\0', '\0']]; // as in the API, the end '\0' means no limit

// Returns the ranges that the user may read, as [[first key, end]...], in order and without
// overlaps.
export async function readableRanges() {
  const name = user; // a login outlives `auth disable`, and a restore from before its user existed
  const isChecked = name !== undefined && (await call('auth/status')).enabled;
  const {roles = []} = isChecked ? await call('auth/user/get', {name}) : {};
  if (!isChecked || roles.includes('root')) {
    return ALL_KEYS;
  }
  const responses = await Promise.all(roles.map(role => call('auth/role/get', {role})));
  const ranges = responses.flatMap(({perm = []}) => perm)
    .filter(({permType}) => permType !== 'WRITE')
    .map(({key = '', range_end: end}) => [atob(key), end === undefined ? `${atob(key)}\0` : atob(end)])
    .sort(([a], [b]) => a < b ? -1 : 1);
  const merged = [];
  for (const [from, end] of ranges) {
    const last = merged.at(-1);
    if (last === undefined || !isBefore(from, last[1]) && from !== last[1]) {
      merged.push([from, end]);
    } else if (isBefore(last[1], end) && last[1] !== '\0') {
      last[1] = end;
    }
  }
  return merged;
}

const isBefore = (key, end) => end === '\0' || key < end;

// Returns the parts of the ranges that are in [from, end).
export const intersect = (ranges, from, end) => ranges
  .map(([first, last]) => [first < from ? from : first, last !== '\0' && isBefore(last, end) ? last : end])
  .filter(([first, last]) => isBefore(first, last));

// ---- requests --------------------------------------------------------------

// Reads the keys of [key, end), or the single key if there is no end. options has further
// fields of the request.
export async function range(key, end, options = {}) {
  const response = await call('kv/range', {
    key: btoa(key), range_end: end === undefined ? undefined : btoa(end), ...options});
  return {
    revision: response.header.revision,
    clusterId: response.header.cluster_id, // a restore changes it
    count: Number(response.count ?? 0),
    more: response.more ?? false,
    pairs: (response.kvs ?? []).map(pairOf),
  };
}

// Yields the keys of the ranges in pages. A page is read only when the caller asks for it.
export async function* keysOf(ranges, limit) {
  for (const [first, end] of ranges) {
    for (let from = first, more = true; more;) {
      const page = await range(from, end, {limit, keys_only: true});
      yield page;
      more = page.more;
      from = more && `${page.pairs.at(-1).key}\0`;
    }
  }
}

// Converts a key-value pair from the API: the key and the value become bytes (text.js), and
// revisions become numbers.
const pairOf = kv => ({
  key: atob(kv.key),
  value: atob(kv.value ?? ''),
  created: Number(kv.create_revision ?? 0),
  revision: Number(kv.mod_revision),
  version: Number(kv.version ?? 0),
  lease: kv.lease ?? '0',
});

// Reads up to `limit` changes of a key before a revision, or from the newest one with 0. The
// newest change is first. Each has its time and user, and is a pair or has `deleted`.
export async function changes(key, before, limit) {
  const response = await call('pawl/history/changes', {key: btoa(key), before, limit});
  return {
    compacted: Number(response.compact_revision ?? 0),
    more: response.more ?? false,
    list: (response.changes ?? []).map(({revision, kv, deleted, time, user: by}) =>
      ({...kv && pairOf(kv), key, revision: Number(revision), deleted, time: Number(time ?? 0), user: by})),
  };
}

const PARALLEL = 4;

// Calls read(item) for all items, a few at a time.
export function readEach(items, read) {
  const queue = [...items];
  return Promise.all(Array.from({length: PARALLEL}, async () => {
    while (queue.length > 0) {
      await read(queue.pop());
    }
  }));
}
