// locks.js - locks and elections with their queues, and leases.

import {ALL_KEYS, call, keysOf, readableRanges, readEach} from './api.js';
import {h, timeAgo} from './dom.js';
import {breakButton} from './edit.js';
import {drawRow, showList} from './table.js';
import {bytesOf, count, idOf, number, pathOf, seconds, textOf} from './text.js';

const LOCKS_MAX = 2000, LOCK_KEYS_MAX = 20;
const LEASES_MAX = 1000, KEYS_SHOWN = 5;
const SEARCH_PAGE_KEYS = 5000, SEARCHED_MAX = 50000;

const keyLink = (key, name = textOf(key)) => h('a', {href: `#/keys/${pathOf(key)}`}, name);

const remaining = ({left, granted}) => h('span', {class: 'remaining'},
  h('svg', {'aria-hidden': 'true'}, h('rect', {width: `${100 * left / (granted || 1)}%`, height: '100%'})),
  `${seconds(left)} of ${seconds(granted)}`);

// ---- locks -----------------------------------------------------------------

// One request returns all rows of the table. The queue and the lease of a lock are read only
// while its details are open.
async function readLocks({filter, open}) {
  let {locks = [], more} = await call('pawl/lock/list', {limit: LOCKS_MAX});
  if (more && filter.trim() !== '') {
    const response = await call('pawl/lock/list', {prefix: btoa(bytesOf(filter.trim())), limit: LOCKS_MAX});
    locks = [...new Map([...locks, ...response.locks ?? []].map(lock => [lock.name, lock])).values()];
  }
  const items = locks.map(({name: id = '', holder, holders, waiters = 0}, place) => {
    const name = textOf(atob(id));
    return {id, place, name, holder, holders: Number(holders), waiters: Number(waiters),
            text: [name, kindOf(holder), clientOf(holder)].join('\n')};
  });
  await readEach(items.filter(({id}) => open.has(id)), async lock => {
    lock.lockKeys = (await call('pawl/lock/inspect', {name: lock.id, limit: LOCK_KEYS_MAX})).keys ?? [];
    const {TTL = '0', grantedTTL = '0'} = await call('lease/timetolive', {ID: lock.holder.lease});
    lock.lease = {left: Math.max(0, TTL), granted: Number(grantedTTL)};
  });
  return {
    items,
    note: more && `Only the first ${number(LOCKS_MAX)} locks are shown. Filter by name prefix to find others.`,
    empty: 'No active locks or elections are visible to you.',
  };
}

const kindOf = ({campaign, shared, permits}) => campaign ? 'election'
  : shared ? 'shared lock' : permits ? `semaphore (${count(permits, 'permit')})` : 'lock';

// A client is identified by the value that it stored with its campaign or lock. Many clients store
// no value; then the lease is shown.
const clientOf = ({owner, lease}) => owner ? textOf(atob(owner)) : `lease ${idOf(lease)}`;

const clientLink = lockKey => keyLink(atob(lockKey.key), clientOf(lockKey));

const sinceOf = ({since}) => since ? timeAgo(since) : '–';

// Each cell function receives a lock together with the state of the list.
const LOCK_COLUMNS = [
  {name: 'Name', order: (a, b) => a.place - b.place, cell: ({id, name, state}) =>
    h('button', {class: 'opener', 'aria-expanded': String(state.open.has(id)), onclick: () => state.toggle(id)}, name)},
  {name: 'Kind', cell: ({holder}) => h('span', {class: 'badge kind'}, kindOf(holder))},
  {name: 'Holder', cell: ({holder, holders}) => h('span', {class: 'holder'}, clientLink(holder),
    holders > 1 && h('span', {class: 'hint'}, ` and\u00a0${number(holders - 1)}\u00a0more`),
    holder.orphaned && [' ', h('span', {class: 'badge warn'}, 'orphaned')])},
  {name: 'Token', isNumber: true, cell: ({holder}) => h('span', {class: 'token'}, holder.token)},
  {name: 'Acquired', isNumber: true, order: (a, b) => (a.holder.since ?? 0) - (b.holder.since ?? 0),
   cell: ({holder}) => sinceOf(holder)},
  {name: 'Waiting', isNumber: true, order: (a, b) => b.waiters - a.waiters,
   cell: ({waiters}) => h('span', {class: waiters > 0 ? 'badge warn waiters' : 'hint waiters'}, number(waiters))},
  // With several holders, each has its button in the details.
  {name: '', isNumber: true, cell: ({name, holder, holders}) => holders === 1 && breakButton(name, holder)},
];

function drawQueue({name, holder, holders, waiters, lockKeys, lease}) {
  const unread = holders + waiters - lockKeys.length;
  return [
    h('ol', {class: 'queue'}, lockKeys.map(lockKey => h('li',
      {key: lockKey.token, class: lockKey.holds ? 'holds' : 'waits'},
      h('span', {class: lockKey.holds ? 'badge good' : 'badge'},
        !lockKey.holds ? 'waiting' : lockKey.campaign ? 'leader' : 'holder'),
      clientLink(lockKey),
      h('span', {class: 'hint'}, kindOf(lockKey) !== kindOf(holder) && `${kindOf(lockKey)} · `,
        `token ${lockKey.token} · `, sinceOf(lockKey)),
      lockKey.holds && holders > 1 && breakButton(name, lockKey)))),
    lockKeys.length === LOCK_KEYS_MAX && unread > 0 &&
      h('p', {class: 'hint'}, `${number(unread)} more: see `, h('code', {}, 'pawlctl lock-check'), '.'),
    h('p', {class: 'hint'}, `The ${holders > 1 ? 'first ' : ''}holder’s lease expires in ${seconds(lease.left)} ` +
      `unless it is renewed. Its TTL is ${seconds(lease.granted)}.`),
    holder.orphaned && h('p', {class: 'hint'},
      'The holder’s lease was granted before disaster recovery and cannot be renewed. Its fencing token is rejected.'),
  ];
}

export const showLocks = (view, path, signal) => showList(view, path, signal, {
  title: 'Locks and elections', noun: 'lock', columns: LOCK_COLUMNS, read: readLocks,
  about: 'Select a lock or election to see its queue and lease.',
  rows: (lock, state) => [
    drawRow(LOCK_COLUMNS, {...lock, state}, {key: lock.id, 'data-lock': lock.name}),
    state.open.has(lock.id) && h('tr', {key: `${lock.id} details`, class: 'details'},
      h('td', {colspan: LOCK_COLUMNS.length}, lock.lockKeys ? drawQueue(lock) : h('p', {class: 'hint'}, 'Loading…'))),
  ],
});

// ---- leases ----------------------------------------------------------------

// Returns `found`, a Map from the ID of each lease to its keys, and whether it is complete. It searches the
// keys that the user may read.
async function findLeases(readable) {
  const found = new Map();
  let searched = 0;
  for await (const {pairs} of keysOf(readable, SEARCH_PAGE_KEYS)) {
    if (searched >= SEARCHED_MAX) {
      return {found, isComplete: false};
    }
    for (const {key, lease} of pairs.filter(pair => pair.lease !== '0')) {
      found.set(lease, found.get(lease) ?? []).get(lease).push(key);
    }
    searched += pairs.length;
  }
  return {found, isComplete: true};
}

async function listLeases() {
  const {leases = []} = await call('lease/leases');
  return {found: new Map(leases.map(({ID}) => [ID])), isComplete: true};
}

// Only root may list all leases. For other users, the leases are found through their keys.
async function readLeases({filter}) {
  const readable = await readableRanges(), isAll = readable === ALL_KEYS;
  const {found, isComplete} = await (isAll ? listLeases() : findLeases(readable));
  // A link from a key puts the ID of its lease into the filter, so matching leases are read first.
  const wanted = filter.trim().toLowerCase(), matches = ([id]) => idOf(id).includes(wanted);
  const ordered = [...[...found].filter(matches), ...[...found].filter(lease => !matches(lease))];
  const leases = [];
  await readEach(ordered.slice(0, LEASES_MAX), async ([id, known]) => {
    const {TTL = '0', grantedTTL = '0', keys = []} =
      await call('lease/timetolive', {ID: id, keys: isAll});
    if (Number(TTL) >= 0) { // -1: it expired meanwhile
      const names = known ?? keys.map(atob);
      leases.push({id: idOf(id), left: Number(TTL), granted: Number(grantedTTL), keys: names,
                   text: [idOf(id), ...names.map(textOf)].join('\n')});
    }
  });
  return {
    items: leases.sort((a, b) => a.id < b.id ? -1 : 1),
    note: [
      found.size > LEASES_MAX && `Only ${number(LEASES_MAX)} of ${count(found.size, 'lease')} are shown. Filter by ID to find others.`,
      !isAll && `Only leases attached to ${isComplete ? '' : `the first ${number(SEARCHED_MAX)} `}keys that you can read are shown.`,
    ].filter(Boolean).join(' '),
    empty: 'There are no leases.',
  };
}

export const showLeases = (view, path, signal) => showList(view, path, signal, {
  title: 'Leases', noun: 'lease', read: readLeases,
  about: 'When a lease expires, its keys are deleted.',
  columns: [
    {name: 'Lease', cell: ({id}) => h('code', {}, id)},
    {name: 'Remaining TTL', cell: remaining},
    {name: 'Keys', cell: ({keys}) => keys.length === 0 ? h('span', {class: 'hint'}, 'none') : [
      keys.slice(0, KEYS_SHOWN).map(key => h('p', {}, keyLink(key))),
      keys.length > KEYS_SHOWN && h('p', {class: 'hint'}, `and ${number(keys.length - KEYS_SHOWN)} more`)]},
  ],
});
