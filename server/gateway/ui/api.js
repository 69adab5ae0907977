// api.js - the JSON API of the members of this cluster.

import {certificateUser} from './flags.js';

const TIMEOUT_MS = 4000;

// The URL of the member that gets the requests. '' is the member that served this page.
export let member = '';
export const useMember = url => { member = url; };

// The page is loaded from the member that gets the requests now, because the first one may be
// down.
export function loadPageAgain() {
  if (member === '') {
    location.reload();
  } else {
    location.assign(`${member}/ui/${location.hash}`);
  }
}

const LOGIN_ERRORS = ['INVALID_AUTH_TOKEN', 'USER_EMPTY', 'AUTH_OLD_REVISION', 'CALLER_NOT_FOUND'];

// docs/reference/errors.md describes the fields. They are undefined if there was no response.
export class Failure extends Error {
  constructor(message, {code, name, outcome} = {}) {
    super(message);
    Object.assign(this, {code, name, outcome, needsUser: LOGIN_ERRORS.includes(name)});
  }
}

async function send(url, options, signal) {
  const headers = {...options.headers, ...token && {Authorization: token}};
  let response;
  try {
    response = await fetch(url, {...options, headers, signal, cache: 'no-store'});
  } catch (error) {
    throw new Failure(error.name === 'TimeoutError' ? 'request timed out' : 'cannot connect');
  }
  if (!response.ok) {
    const {code = 2, message = response.statusText, detail, name} = await response.json().catch(() => ({}));
    const outcome = response.headers.get('grpc-metadata-pawl-outcome');
    throw new Failure(detail ? `${message}: ${detail}` : message, {code, name, outcome});
  }
  return response;
}

// If the token has expired, the request is retried once after a new login.
async function request(url, options, makeSignal) {
  const used = token;
  try {
    return await send(url, options, makeSignal());
  } catch (failure) {
    if (!failure.needsUser) {
      throw failure;
    }
    if (token === used) { // one login serves all requests that failed
      renewal ??= logIn().finally(() => { renewal = undefined; });
      await renewal;
    }
    return send(url, options, makeSignal());
  }
}

const post = message => ({method: 'POST', body: JSON.stringify(message)});
const timeoutSignal = () => AbortSignal.timeout(TIMEOUT_MS);

// Returns the response to one request, as in call('kv/range', {...}).
export async function call(path, message = {}, at = member) {
  return (await request(`${at || '..'}/v3/${path}`, post(message), timeoutSignal)).json();
}

// ---- the user --------------------------------------------------------------

// The credentials are kept only in memory, so they are gone when the page is closed. The
// password is needed for the next token.
export let user = certificateUser || undefined;
let password, token, renewal;
export const hasPassword = () => password !== undefined;
export let loginTime = 0;
let askForUser; // resolves after signIn()
export const onUserNeeded = callback => { askForUser = callback; };

export async function signIn(name, secret) {
  const response = await send(`${member || '..'}/v3/auth/authenticate`,
                              post({name, password: secret}), timeoutSignal());
  ({token} = await response.json());
  [user, password] = [name, secret];
}

async function logIn() {
  try {
    await (hasPassword() ? signIn(user, password) : askForUser());
  } catch (failure) {
    if (failure.code !== 3) {
      throw failure;
    }
    await askForUser(); // the password has changed, or the user was deleted
  }
  loginTime = performance.now();
}

export const ALL_KEYS = [['\0', '\0']]; // as in the API, the end '\0' means no limit

// Returns the ranges that the user may read, as [[first key, end]...], in order and without
// overlaps.
export async function readableRanges() {
  const {roles = []} = user === undefined ? {} : await call('auth/user/get', {name: user});
  if (user === undefined || roles.includes('root')) {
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
export const pairOf = kv => ({
  key: atob(kv.key),
  value: atob(kv.value ?? ''),
  created: Number(kv.create_revision ?? 0),
  revision: Number(kv.mod_revision),
  version: Number(kv.version ?? 0),
  lease: kv.lease ?? '0',
});

// Reads a page of the changes of a key before a revision, or from the newest one with 0. The
// newest change is first. Each has its time and user, and is a pair or has `deleted`.
export async function changes(key, before) {
  const response = await call('pawl/history/changes', {key: btoa(key), before, limit: 25});
  return {
    revision: Number(response.header.revision),
    compacted: Number(response.compact_revision ?? 0),
    more: response.more ?? false,
    list: (response.changes ?? []).map(({revision, kv, deleted, time, user: by}) =>
      ({...kv && pairOf(kv), revision: Number(revision), deleted, time: Number(time ?? 0), user: by})),
  };
}

// Yields the responses of one watch, until the signal aborts it or the connection ends.
export async function* watch(key, end, revision, signal) {
  const message = {create_request: {
    key: btoa(key), range_end: end === undefined ? undefined : btoa(end),
    start_revision: revision}};
  const headers = {'pawl-progress-ms': '20000'}; // a proxy would close an idle stream
  const response = await request(`${member || '..'}/v3/watch`, {...post(message), headers}, () => signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let parts = [];
  try {
    for (;;) {
      const {done, value} = await reader.read();
      if (done) {
        return;
      }
      const ends = value.split('\n');
      parts.push(ends.shift());
      for (const rest of ends) {
        const message = JSON.parse(parts.join(''));
        parts = [rest];
        if (message.error) {
          throw new Failure(message.error.message, message.error);
        }
        yield message.result;
      }
    }
  } finally {
    reader.cancel().catch(() => {}); // the connection may be closed already
  }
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

// With this polling period, a change is shown within a second.
const PERIOD_MS = 700;

// Repeats work() until the signal aborts it, but not while the page is hidden. Slow work is
// done less often, so that the web UI does not keep a member busy.
export async function repeat(signal, work, periodMs = PERIOD_MS) {
  while (!signal.aborted) {
    const start = performance.now();
    await work();
    const took = performance.now() - start;
    await sleep(Math.min(Math.max(periodMs - took, 2 * took), 5000));
    while (document.hidden && !signal.aborted) {
      await new Promise(resolve =>
        document.addEventListener('visibilitychange', resolve, {once: true}));
    }
  }
}

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));
