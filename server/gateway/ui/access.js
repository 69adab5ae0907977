// access.js - who may write what: shows guarded prefixes, and users with their permissions.

import {readEach} from './api.js';
import {h, hint} from './dom.js';
import {call, user} from './login.js';
import {showList} from './table.js';
import {endOf, pathOf, textOf} from './text.js';

const PERIOD_MS = 3000; // guards and users rarely change

// Returns undefined for a request that only root may send, if the user is not root.
const callAsRoot = path => call(path).catch(failure => {
  if (failure.code !== 7) {
    throw failure;
  }
});

// ---- guards ----------------------------------------------------------------

async function readGuards() {
  const response = await callAsRoot('pawl/guard/list');
  return {
    items: (response?.guards ?? []).map(guard => {
      const prefix = atob(guard.prefix ?? ''), lock = atob(guard.lock ?? '');
      return {id: prefix, text: `${textOf(prefix)}\n${textOf(lock)}`, prefix, lock};
    }),
    empty: !response ? 'Listing guards requires the root role.'
      : ['There are no guarded prefixes. Add one with ', h('code', {}, 'pawlctl guard add PREFIX LOCK'), '.'],
  };
}

export const showGuards = (view, path, signal) => showList(view, path, signal, {
  title: 'Guards', noun: 'guard', read: readGuards, periodMs: PERIOD_MS,
  about: 'Writes under a guarded prefix require a valid fencing token from the lock that guards the prefix.',
  columns: [
    {name: 'Prefix', cell: ({prefix}) => h('code', {}, textOf(prefix))},
    {name: 'Lock', cell: ({lock}) => h('a', {href: `#/locks/${pathOf(lock)}`}, h('code', {}, textOf(lock)))},
  ],
});

// ---- users -----------------------------------------------------------------

const VERBS = {READ: 'read', WRITE: 'write', READWRITE: 'read and write'};

// Returns a description of a permission as an array in which words and keys alternate: [words, key,
// words, key].
function describePermission({permType = 'READ', key = '', range_end: rangeEnd = ''}) {
  const verb = VERBS[permType], from = atob(key), end = atob(rangeEnd);
  return end === '' ? [`${verb} the key `, textOf(from)]
    : end === '\0' && from <= '\0' ? [`${verb} all keys`]
      : end === endOf(from) ? [`${verb} the prefix `, textOf(from)]
        : end === '\0' ? [`${verb} all keys starting at `, textOf(from)]
          : [`${verb} keys from `, textOf(from), ' up to, but not including, ', textOf(end)];
}

// A user or role that was deleted after the list was read has no roles or permissions.
const callIfExists = (path, request) => call(path, request).catch(failure => {
  if (!['USER_NOT_FOUND', 'ROLE_NOT_FOUND'].includes(failure.name)) {
    throw failure;
  }
  return {};
});

async function readUsers() {
  const {enabled} = await call('auth/status');
  const all = await callAsRoot('auth/user/list');
  const users = (all ? all.users ?? [] : [user]).map(name => ({id: name}));
  const permissions = new Map([['root', [['everything']]]]);
  await readEach(users, async item => {
    item.roles = (await callIfExists('auth/user/get', {name: item.id})).roles ?? [];
  });
  await readEach(new Set(users.flatMap(({roles}) => roles).filter(role => role !== 'root')), async role => {
    permissions.set(role, ((await callIfExists('auth/role/get', {role})).perm ?? []).map(describePermission));
  });
  for (const item of users) {
    item.permissions = item.roles.flatMap(role => permissions.get(role));
    item.text = [item.id, ...item.roles, ...item.permissions.map(parts => parts.join(''))].join('\n');
  }
  return {
    items: users,
    note: !enabled ? ['Authentication is disabled: any client can read and write all keys. Enable it with ',
                      h('code', {}, 'pawlctl auth enable'), '.']
      : !all && 'Listing other users requires the root role.',
    empty: ['There are no users. Add one with ', h('code', {}, 'pawlctl user add NAME'), '.'],
  };
}

export const showUsers = (view, path, signal) => showList(view, path, signal, {
  title: 'Users', noun: 'user', read: readUsers, periodMs: PERIOD_MS,
  about: 'Users have the combined permissions of their roles.',
  columns: [
    {name: 'User', cell: ({id}) => [id, id === user && [' ', h('span', {class: 'badge good'}, 'you')]]},
    {name: 'Roles', cell: ({roles}) =>
      roles.length === 0 ? hint('none') : roles.map(role => [h('span', {class: 'badge'}, role), ' '])},
    {name: 'Permissions', cell: ({permissions}) => permissions.length === 0 ? hint('none')
      : permissions.map(parts => h('p', {}, parts.map((part, i) => i % 2 ? h('code', {}, part) : part)))},
  ],
});
