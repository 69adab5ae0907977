// locks.js - locks and elections with their queues, and leases.
//
// The entries of a lock's queue are the keys NAME/<lease in hexadecimal> that are
// attached to that lease. The first that was created is the holder, and its
// create_revision is the fencing token. So the keys of all leases give all locks.

import {ALL_KEYS, call, keysOf, pairOf, readableRanges, repeat} from './api.js';
import {h, update} from './dom.js';
import {count, idOf, number, pathOf, seconds, textOf} from './text.js';

const LEASES_MAX = 1000, PARALLEL = 4, OPERATIONS = 100, KEYS_SHOWN = 5;
const SEARCH_PAGE_KEYS = 5000, SEARCHED_MAX = 50000;

export const showLocks = (view, _, signal) => show(view, signal, async () => {
  const found = await readLeases();
  return drawLocks(await readLocks(found.leases), found);
});

export const showLeases = (view, _, signal) => show(view, signal, async () =>
  drawLeases(await readLeases()));

function show(view, signal, read) {
  update(view, h('p', {class: 'hint'}, 'Reading leases…'));
  repeat(signal, async () => {
    const content = await read().catch(failure => h('p', {class: 'failure'}, failure.message));
    if (!signal.aborted) {
      update(view, content);
    }
  });
}

// ---- reading ---------------------------------------------------------------

// A Map from the ID of each lease to its keys, from the keys that the user may read.
async function findLeases(readable) {
  const found = new Map();
  let searched = 0;
  for await (const {pairs} of keysOf(readable, SEARCH_PAGE_KEYS)) {
    for (const {key, lease} of pairs.filter(pair => pair.lease !== '0')) {
      found.set(lease, [...found.get(lease) ?? [], key]);
    }
    searched += pairs.length;
    if (searched >= SEARCHED_MAX) {
      break;
    }
  }
  return found;
}

// Only root may list all leases.
async function readLeases() {
  const readable = await readableRanges(), isAll = readable === ALL_KEYS;
  const found = isAll ? new Map(((await call('lease/leases')).leases ?? []).map(({ID}) => [ID]))
    : await findLeases(readable);
  const queue = [...found].slice(0, LEASES_MAX), leases = [];
  await Promise.all(Array.from({length: PARALLEL}, async () => {
    while (queue.length > 0) {
      const [id, known] = queue.pop();
      const {TTL = '0', grantedTTL = '0', keys = []} =
        await call('lease/timetolive', {ID: id, keys: isAll});
      if (Number(TTL) >= 0) { // -1: it expired meanwhile
        leases.push({id: idOf(id), left: Number(TTL), granted: Number(grantedTTL), keys: known ?? keys.map(atob)});
      }
    }
  }));
  return {leases: leases.sort((a, b) => a.id < b.id ? -1 : 1), total: found.size, isAll};
}

// [{name, queue: [{lease, pair}...]}...]
async function readLocks(leases) {
  const entries = leases.flatMap(lease =>
    lease.keys.filter(key => key.endsWith(`/${lease.id}`)).map(key => ({key, lease})));
  const locks = new Map();
  for (let i = 0; i < entries.length; i += OPERATIONS) {
    const part = entries.slice(i, i + OPERATIONS);
    const {responses = []} = await call('kv/txn', {success: part.map(({key}) =>
      ({request_range: {key: btoa(key)}}))});
    responses.forEach(({response_range: {kvs = []}}, j) => {
      const {key, lease} = part[j];
      const name = key.slice(0, key.lastIndexOf('/'));
      for (const kv of kvs) { // none: it was deleted meanwhile
        locks.set(name, [...locks.get(name) ?? [], {lease, pair: pairOf(kv)}]);
      }
    });
  }
  return [...locks].sort(([a], [b]) => a < b ? -1 : 1).map(([name, queue]) =>
    ({name, queue: queue.sort((a, b) => a.pair.created - b.pair.created)}));
}

// ---- the views -------------------------------------------------------------

const limit = ({leases, total, isAll}) => [
  total > LEASES_MAX && h('p', {class: 'hint'}, `Only ${number(leases.length)} of ${number(total)} leases are read.`),
  !isAll && h('p', {class: 'hint'}, 'Only those of keys that your user may read.'),
];

const keyLink = (key, name = textOf(key)) => h('a', {href: `#/keys/${pathOf(key)}`}, name);

const remaining = ({left, granted}) => h('span', {class: 'remaining'},
  h('meter', {min: 0, max: granted, value: left, 'aria-hidden': 'true'}), ` ${seconds(left)} of ${seconds(granted)}`);

function drawLocks(locks, found) {
  return [
    h('h2', {}, 'Locks and elections'),
    limit(found),
    locks.length === 0 && h('p', {class: 'hint'}, 'Nobody holds a lock or leads an election.'),
    h('ul', {class: 'cards'}, locks.map(({name, queue: [holder, ...waiting]}) =>
      h('li', {key: name, class: 'card', 'data-lock': textOf(name)},
        h('h3', {}, textOf(name)),
        h('dl', {class: 'facts'},
          h('div', {class: 'wide'}, h('dt', {}, 'Holder'), h('dd', {class: 'holder'}, client(holder))),
          h('div', {}, h('dt', {}, 'Fencing token'), h('dd', {class: 'token'}, holder.pair.created)),
          h('div', {}, h('dt', {}, 'Lease expires in'), h('dd', {}, remaining(holder.lease)))),
        h('h4', {}, waiting.length === 0 ? 'Nobody waits' : `${number(waiting.length)} waiting`),
        h('ol', {class: 'queue'}, waiting.map(entry =>
          h('li', {key: entry.pair.key}, client(entry), h('span', {class: 'count'}, ` lease: ${seconds(entry.lease.left)}`))))))),
  ];
}

// The value is a candidate's address, or the owner of a lock. Many clients store none.
const client = ({pair, lease}) =>
  keyLink(pair.key, pair.value === '' ? `lease ${lease.id}` : textOf(pair.value));

function drawLeases(found) {
  const {leases, total} = found;
  return [
    h('h2', {}, count(total, 'lease')),
    limit(found),
    leases.length > 0 && h('table', {},
      h('thead', {}, h('tr', {}, ['Lease', 'Remaining time', 'Keys'].map(name => h('th', {scope: 'col'}, name)))),
      h('tbody', {}, leases.map(lease => h('tr', {key: lease.id},
        h('th', {scope: 'row'}, h('code', {}, lease.id)),
        h('td', {}, remaining(lease)),
        h('td', {}, lease.keys.length === 0 ? 'none' : lease.keys.slice(0, KEYS_SHOWN).map((key, i) =>
          [i > 0 && ', ', keyLink(key)]), lease.keys.length > KEYS_SHOWN && ` and ${number(lease.keys.length - KEYS_SHOWN)} more`))))),
  ];
}
