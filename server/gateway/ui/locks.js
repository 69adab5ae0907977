// locks.js - locks and elections with their queues, and leases.

import {ALL_KEYS, intersect, keysOf, readableRanges, readEach} from './api.js';
import {drawName, h, hint, timeAgo} from './dom.js';
import {breakButton} from './edit.js';
import {call} from './login.js';
import {drawRow, showList} from './table.js';
import {bytesOf, count, endOf, hasId, idOf, leaseIdOf, matcher, number, pathOf, seconds, textOf} from './text.js';

const LOCKS_MAX = 2000, QUEUES_SEARCHED_MAX = 100, QUEUE_KEYS_SEARCHED_MAX = 1000;
const LOCK_KEYS_SHOWN = 50, KEYS_SHOWN = 10; // until the user asks for more
const SEARCH_PAGE_KEYS = 5000, SEARCHED_MAX = 50000;

const keyLink = (key, name = drawName(key)) => h('a', {href: `#/keys/${pathOf(key)}`}, name);

const remaining = ({left, granted}) => h('span', {class: 'remaining'},
  h('svg', {'aria-hidden': 'true'}, h('rect', {width: `${100 * left / (granted || 1)}%`, height: '100%'})),
  `${seconds(left)} of ${seconds(granted)}`);

// Returns {left, granted, keys}. `left` is -1 if the lease has ended.
async function readLease(ID, withKeys) {
  const {TTL = 0, grantedTTL = 0, keys = []} = await call('lease/timetolive', {ID, keys: withKeys});
  return {left: Number(TTL), granted: Number(grantedTTL), keys: keys.map(atob)};
}

// ---- locks -----------------------------------------------------------------

const readQueue = async (name, limit) => (await call('pawl/lock/inspect', {name, limit})).keys ?? [];

// A lease is known by its ID as pawlctl prints it, as the name of a lock key has it, and as JSON has it.
const idsOfLease = ID => [leaseIdOf(ID), idOf(ID), ID];
const idsOf = ({key, lease}) => [textOf(atob(key)), ...idsOfLease(lease)];

// Returns how well the filter matches a client. It names the client if it is the whole owner or an ID, or one of
// the owner's words, as in "ann@api-1, pid 7". The filter api-1 is only a part of api-10 and api-1-canary.
const [NONE, PART, WORD, WHOLE] = [0, 1, 2, 3];
function rankOf(lockKey, filter) {
  const client = clientOf(lockKey).toLowerCase(), wanted = filter.toLowerCase();
  const spaced = text => ` ${text.replace(/[\s,@]+/g, ' ')} `;
  return [client, ...idsOf(lockKey)].some(name => name.toLowerCase() === wanted) ? WHOLE
    : spaced(client).includes(spaced(wanted)) ? WORD
      : matcher(filter)(client) || hasId(idsOf(lockKey), filter) ? PART : NONE;
}

// One request returns all rows of the table, with the oldest holder of each lock. If the filter
// matches a later holder better, the row shows that one instead.
async function readLocks(filter) {
  let {locks = [], more} = await call('pawl/lock/list', {limit: LOCKS_MAX});
  if (more && filter !== '') {
    const response = await call('pawl/lock/list', {prefix: btoa(bytesOf(filter)), limit: LOCKS_MAX});
    locks = [...new Map([...locks, ...response.locks ?? []].map(lock => [lock.name, lock])).values()];
  }
  const items = locks.map(({name: id = '', holder, holders, waiters = 0}, place) =>
    ({id, place, name: textOf(atob(id)), holder, holders: Number(holders), waiters: Number(waiters)}));
  const matches = matcher(filter), sizeOf = lock => lock.holders + lock.waiters;
  const queues = items.filter(lock => sizeOf(lock) > 1 && !matches(lock.name));
  await readEach(queues.slice(0, QUEUES_SEARCHED_MAX), async lock => {
    const queue = await readQueue(lock.id, QUEUE_KEYS_SEARCHED_MAX);
    const ranks = queue.map(lockKey => rankOf(lockKey, filter)), best = Math.max(NONE, ...ranks);
    lock.found = best > NONE ? queue[ranks.indexOf(best)] : undefined;
    lock.isNamed = best > PART && ranks.indexOf(best) === ranks.lastIndexOf(best);
    lock.holder = lock.found?.holds ? lock.found : lock.holder;
  });
  const hasMoreQueues = queues.length > QUEUES_SEARCHED_MAX || queues.some(lock => sizeOf(lock) > QUEUE_KEYS_SEARCHED_MAX);
  return {
    items: items.map(lock => ({...lock, ids: idsOf(lock.found ?? lock.holder),
                               text: [lock.name, kindOf(lock.holder), clientOf(lock.found ?? lock.holder)].join('\n')})),
    isPartial: more || hasMoreQueues,
    note: [
      more && `Only the first ${number(LOCKS_MAX)} locks are shown. Filter by name prefix to find others.`,
      hasMoreQueues && `Only the first ${number(QUEUE_KEYS_SEARCHED_MAX)} clients of ${QUEUES_SEARCHED_MAX} queues are searched.`,
    ].filter(Boolean).join(' '),
    empty: 'No active locks or elections are visible to you.',
  };
}

async function readDetails(lock, {open, limitOf}) {
  if (open.has(lock.id)) {
    lock.limit = limitOf(lock.id, LOCK_KEYS_SHOWN);
    lock.lockKeys = await readQueue(lock.id, lock.limit);
    lock.lease = await readLease(lock.holder.lease, false);
  }
}

const kindOf = ({campaign, shared, permits}) => campaign ? 'election'
  : shared ? 'shared lock' : permits ? `semaphore (${count(permits, 'permit')})` : 'lock';

// A client is identified by the value that it stored with its campaign or lock. Many clients store
// no value; then the lease is shown.
const clientOf = ({owner, lease}) => owner ? textOf(atob(owner)) : `lease ${leaseIdOf(lease)}`;

const clientLink = lockKey => keyLink(atob(lockKey.key), clientOf(lockKey));

const sinceOf = ({since}) => since ? timeAgo(since) : '–';

// Each cell function receives a lock together with the state of the list.
const LOCK_COLUMNS = [
  {name: 'Name', order: (a, b) => a.place - b.place, cell: ({id, name, state}) =>
    h('button', {class: 'opener', 'aria-expanded': String(state.open.has(id)), onclick: () => state.toggle(id)}, name)},
  {name: 'Kind', cell: ({holder}) => h('span', {class: 'badge kind'}, kindOf(holder))},
  {name: 'Holder', cell: ({holder, holders, found}) => h('span', {class: 'holder'}, clientLink(holder),
    holders > 1 && hint(` and\u00a0${number(holders - 1)}\u00a0more`),
    holder.orphaned && [' ', h('span', {class: 'badge warn'}, 'orphaned')],
    found && !found.holds && hint(' · ', clientLink(found), ' is waiting'))},
  {name: 'Token', isNumber: true, cell: ({holder}) => h('span', {class: 'token'}, holder.token)},
  {name: 'Acquired', isNumber: true, order: (a, b) => (a.holder.since ?? 0) - (b.holder.since ?? 0),
   cell: ({holder}) => sinceOf(holder)},
  {name: 'Waiting', isNumber: true, order: (a, b) => b.waiters - a.waiters,
   cell: ({waiters}) => h('span', {class: waiters > 0 ? 'badge warn waiters' : 'hint waiters'}, number(waiters))},
  // The button must not be mistaken for that of another client. The details have one for each of several holders.
  {name: '', isNumber: true, cell: ({name, holder, holders, found = holder, isNamed}) =>
    holder === found && (holders === 1 || isNamed) && breakButton(name, holder, clientOf(holder))},
];

function drawQueue({id, name, holder, holders, waiters, lockKeys, limit, lease, state}) {
  return [
    h('ol', {class: 'queue'}, lockKeys.map(lockKey => h('li',
      {key: lockKey.token, class: lockKey.holds ? 'holds' : 'waits'},
      h('span', {class: lockKey.holds ? 'badge good' : 'badge'},
        !lockKey.holds ? 'waiting' : lockKey.campaign ? 'leader' : 'holder'),
      clientLink(lockKey),
      hint(kindOf(lockKey) !== kindOf(holder) && `${kindOf(lockKey)} · `,
        `token ${lockKey.token} · `, sinceOf(lockKey)),
      lockKey.holds && holders > 1 && breakButton(name, lockKey, clientOf(lockKey))))),
    state.moreButton(id, holders + waiters - limit),
    h('p', {class: 'hint'}, `The lease of the holder${holders > 1 ? ` with token ${holder.token}` : ''} `, lease.left < 0 ? 'has ended.'
      : `expires in ${seconds(lease.left)} unless it is renewed. Its TTL is ${seconds(lease.granted)}.`),
    holder.orphaned && h('p', {class: 'hint'},
      'The holder’s lease was granted before disaster recovery and cannot be renewed. Its fencing token is rejected.'),
  ];
}

export const showLocks = (view, path, signal) => showList(view, path, signal, {
  title: 'Locks and elections', noun: 'lock', columns: LOCK_COLUMNS, read: readLocks, readRow: readDetails,
  about: 'Select a lock or election to see its queue and lease.',
  rows: lock => [
    drawRow(LOCK_COLUMNS, lock, {key: lock.id, 'data-lock': lock.name}),
    lock.state.open.has(lock.id) && h('tr', {key: `${lock.id} details`, class: 'details'},
      h('td', {colspan: LOCK_COLUMNS.length}, lock.lockKeys ? drawQueue(lock) : h('p', {class: 'hint'}, 'Loading…'))),
  ],
});

// ---- leases ----------------------------------------------------------------

// Adds the keys of the ranges to `found`, a Map from the ID of each lease to a Set of its keys. Returns
// false if there are too many keys.
async function findLeases(ranges, found) {
  let searched = 0;
  for await (const {pairs} of keysOf(ranges, SEARCH_PAGE_KEYS)) {
    if (searched >= SEARCHED_MAX) {
      return false;
    }
    for (const {key, lease} of pairs.filter(pair => pair.lease !== '0')) {
      found.set(lease, found.get(lease) ?? new Set()).get(lease).add(key);
    }
    searched += pairs.length;
  }
  return true;
}

// Only root may list all leases. For other users, and for a filter that may be a key's name, the leases
// are found through their keys.
async function readLeases(filter) {
  const readable = await readableRanges(), isAll = readable === ALL_KEYS, prefix = bytesOf(filter);
  const {leases = []} = isAll ? await call('lease/leases') : {};
  const found = new Map(leases.map(({ID}) => [ID, undefined]));
  const needsKeys = !isAll || filter !== '' && !leases.some(({ID}) => idsOfLease(ID).includes(filter));
  const isComplete = !needsKeys || await findLeases(readable, found);
  if (!isComplete && filter !== '') {
    await findLeases(intersect(readable, prefix, endOf(prefix)), found);
  }
  const items = [...found].map(([ID, known = []]) =>
    ({ID, id: leaseIdOf(ID), ids: idsOfLease(ID), isAll, keys: [...known], text: [leaseIdOf(ID), ...[...known].map(textOf)].join('\n')}));
  return {
    items: items.sort((a, b) => a.id < b.id ? -1 : 1),
    isPartial: !isAll || !isComplete,
    note: [
      !isAll && 'Only leases attached to keys that you can read are shown.',
      !isComplete && `Only the first ${number(SEARCHED_MAX)} keys were searched. Filter by key prefix to find others.`,
    ].filter(Boolean).join(' '),
    empty: isAll ? 'There are no leases.' : 'No leases were found.',
  };
}

// The keys that match the filter are first.
async function readLeaseRow(item, {filter}) {
  item.lease = await readLease(item.ID, item.isAll);
  const keys = item.isAll ? item.lease.keys : item.keys, wanted = filter.trim(), matches = matcher(wanted);
  const isWanted = key => wanted === '' || matches(textOf(key));
  item.keys = [...keys.filter(isWanted), ...keys.filter(key => !isWanted(key))];
}

function drawKeys({id, keys, state}) {
  const limit = state.limitOf(id, KEYS_SHOWN);
  return keys.length === 0 ? hint('none')
    : [keys.slice(0, limit).map(key => h('p', {}, keyLink(key))), state.moreButton(id, keys.length - limit)];
}

export const showLeases = (view, path, signal) => showList(view, path, signal, {
  title: 'Leases', noun: 'lease', read: readLeases, readRow: readLeaseRow,
  about: 'When a lease expires, its keys are deleted.',
  columns: [
    {name: 'Lease', cell: ({id}) => h('code', {}, id)},
    {name: 'Remaining TTL', cell: ({lease}) => !lease ? hint('Loading…') : lease.left < 0 ? hint('ended') : remaining(lease)},
    {name: 'Keys', cell: item => item.lease && drawKeys(item)},
  ],
});
