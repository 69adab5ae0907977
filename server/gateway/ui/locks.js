// locks.js - locks and elections with their queues, and leases.

import {ALL_KEYS, call, keysOf, readableRanges, repeat} from './api.js';
import {h, update} from './dom.js';
import {breakButton} from './edit.js';
import {count, idOf, number, pathOf, seconds, textOf} from './text.js';

const LOCKS_MAX = 200, ENTRIES_MAX = 20;
const LEASES_MAX = 1000, PARALLEL = 4, KEYS_SHOWN = 5;
const SEARCH_PAGE_KEYS = 5000, SEARCHED_MAX = 50000;

export const showLocks = (view, _, signal) => show(view, signal, async () =>
  drawLocks(await readLocks()));

export const showLeases = (view, _, signal) => show(view, signal, async () =>
  drawLeases(await readLeases()));

function show(view, signal, read) {
  update(view, h('p', {class: 'hint'}, 'Reading…'));
  repeat(signal, async () => {
    const content = await read().catch(failure => h('p', {class: 'failure'}, failure.message));
    if (!signal.aborted) {
      update(view, content);
    }
  });
}

// ---- reading ---------------------------------------------------------------

// Calls read(item) for all items, a few at a time.
function readEach(items, read) {
  const queue = [...items];
  return Promise.all(Array.from({length: PARALLEL}, async () => {
    while (queue.length > 0) {
      await read(queue.pop());
    }
  }));
}

// Returns a Map from the ID of each lease to its keys. It searches the keys that the user may
// read.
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

// Only root may list all leases. For other users, the leases are found through their keys.
async function readLeases() {
  const readable = await readableRanges(), isAll = readable === ALL_KEYS;
  const found = isAll ? new Map(((await call('lease/leases')).leases ?? []).map(({ID}) => [ID]))
    : await findLeases(readable);
  const leases = [];
  await readEach([...found].slice(0, LEASES_MAX), async ([id, known]) => {
    const {TTL = '0', grantedTTL = '0', keys = []} =
      await call('lease/timetolive', {ID: id, keys: isAll});
    if (Number(TTL) >= 0) { // -1: it expired meanwhile
      leases.push({id: idOf(id), left: Number(TTL), granted: Number(grantedTTL), keys: known ?? keys.map(atob)});
    }
  });
  return {leases: leases.sort((a, b) => a.id < b.id ? -1 : 1), total: found.size, isAll};
}

// Reads the locks, each with the front of its queue and the lease of its oldest holder.
async function readLocks() {
  const {locks = [], more} = await call('pawl/lock/list', {limit: LOCKS_MAX});
  await readEach(locks, async lock => {
    const isAlone = lock.holders === '1' && !lock.waiters;
    lock.entries = isAlone ? [lock.holder]
      : (await call('pawl/lock/inspect', {name: lock.name, limit: ENTRIES_MAX})).entries ?? [];
    const {TTL = '0', grantedTTL = '0'} =
      await call('lease/timetolive', {ID: (lock.entries[0] ?? lock.holder).lease});
    lock.lease = {left: Math.max(0, TTL), granted: Number(grantedTTL)};
  });
  return {locks: locks.filter(lock => lock.entries.length > 0), more};
}

// ---- the views -------------------------------------------------------------

const limit = ({leases, total, isAll}) => [
  total > LEASES_MAX && h('p', {class: 'hint'}, `Only ${number(leases.length)} of ${number(total)} leases are read.`),
  !isAll && h('p', {class: 'hint'}, 'Only those of keys that your user may read.'),
];

const keyLink = (key, name = textOf(key)) => h('a', {href: `#/keys/${pathOf(key)}`}, name);

const remaining = ({left, granted}) => h('span', {class: 'remaining'},
  h('meter', {min: 0, max: granted, value: left, 'aria-hidden': 'true'}), ` ${seconds(left)} of ${seconds(granted)}`);

const kindOf = ({campaign, shared, permits}) => campaign ? 'election'
  : shared ? 'shared lock' : permits ? `semaphore with ${number(permits)} permits` : 'lock';

// A client is shown by the value that it stored with its campaign or lock. Many clients store
// no value; then the lease is shown.
const client = ({key, owner, lease}) =>
  keyLink(atob(key), owner ? textOf(atob(owner)) : `lease ${idOf(lease)}`);

function drawLock({name: encoded = '', entries, holders: nHolders, waiters: nWaiters = '0', lease}) {
  const name = textOf(atob(encoded)), [first] = entries;
  const holders = entries.filter(entry => entry.holds), waiting = entries.filter(entry => !entry.holds);
  const unread = Number(nHolders) + Number(nWaiters) - entries.length;
  const title = first.campaign ? 'Leader' : nHolders === '1' ? 'Holder' : count(nHolders, 'holder');
  return h('li', {key: encoded, class: 'card', 'data-lock': name},
    h('h3', {}, name, h('span', {class: 'count kind'}, ` ${kindOf(first)}`)),
    h('dl', {class: 'facts'},
      h('div', {class: 'wide'}, h('dt', {}, title), holders.map(entry =>
        h('dd', {key: entry.token, class: 'holder'}, client(entry), ' ', breakButton(name, entry)))),
      h('div', {}, h('dt', {}, 'Fencing token'), h('dd', {class: 'token'}, holders.map(entry => entry.token).join(', '))),
      h('div', {}, h('dt', {}, 'Held since'), h('dd', {class: 'since'}, new Date(1000 * first.since).toLocaleString())),
      h('div', {class: 'wide'}, h('dt', {}, holders.length > 1 ? 'First lease expires in' : 'Lease expires in'),
        h('dd', {}, remaining(lease)))),
    first.orphaned && h('p', {class: 'hint'},
      'The holder is from before the recovery of the cluster. Its token is refused, and its lease cannot be renewed.'),
    h('h4', {}, nWaiters === '0' ? 'Nobody waits' : `${number(nWaiters)} waiting`),
    h('ol', {class: 'queue'}, waiting.map(entry =>
      h('li', {key: entry.token}, client(entry),
        kindOf(entry) !== kindOf(first) && h('span', {class: 'count'}, ` ${kindOf(entry)}`)))),
    entries.length === ENTRIES_MAX && unread > 0 &&
      h('p', {class: 'hint'}, `${number(unread)} more: see pawlctl lock-check.`));
}

function drawLocks({locks, more}) {
  return [
    h('h2', {}, 'Locks and elections'),
    more && h('p', {class: 'hint'}, `Only the first ${LOCKS_MAX} are shown: see pawlctl locks.`),
    locks.length === 0 && h('p', {class: 'hint'}, 'Nobody holds a lock or leads an election that you may read.'),
    h('ul', {class: 'cards'}, locks.map(drawLock)),
  ];
}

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
