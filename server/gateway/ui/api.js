// api.js - the JSON API of the members of this cluster.

import {certificateUser} from './flags.js';

// A request fails if nothing arrives for this time. A large response may take longer in total.
const TIMEOUT_MS = 4000;

// The URL of the member that gets the requests. '' is the member that served this page.
export let member = '';
let clientUrls;
export const setClientUrls = urls => { clientUrls = urls.filter(url => /^http/i.test(url) && url !== location.origin); };
const membersExcept = failed => ['', ...clientUrls ?? []].filter(url => url !== failed);

// The member list may need a login, and a login needs a quorum. Until the list has been read, the
// addresses in the Content-Security-Policy are used instead.
fetch('flags.js').then(({headers}) => {
  if (clientUrls === undefined) {
    const sources = headers.get('content-security-policy')?.match(/connect-src [^;,]*/)?.[0] ?? '';
    setClientUrls(sources.split(' ').filter(source => source.includes('://')));
  }
}, () => {}); // if the member has failed already, the polls report that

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

// A proxy in front of this page may need the header Authorization for its own password. Another
// origin accepts only that header.
const tokenHeader = url => url.origin === location.origin ? 'Grpc-Metadata-Token' : 'Authorization';

// An advertised URL such as localhost may lead the browser to another program. So a password or a token
// goes only to the origin of this page, or to a server whose certificate the browser verifies.
const isVerified = at => at === '' || /^https:/i.test(at);

// Returns the advice for a failure if there are members that the page cannot use with a login.
export function adviseOtherMembers() {
  const urls = membersExcept().filter(url => !isVerified(url));
  return urls.length > 0 && 'Without TLS, this page sends your login only to its own address. ' +
    `To use another member, open its page: ${urls.map(url => `${url}/ui/`).join(' or ')}`;
}

const JSON_TYPE = {'Content-Type': 'application/json'};

async function send(at, path, message) {
  if ((token || 'password' in message) && !isVerified(at)) {
    throw new Failure(`cannot log in to ${at} from this page`);
  }
  const url = new URL(`${at || '..'}/v3/${path}`, location), timeout = new AbortController();
  let timer, response, text = '';
  const restartTimer = () => {
    clearTimeout(timer);
    timer = setTimeout(() => timeout.abort(), TIMEOUT_MS);
  };
  try {
    restartTimer();
    response = await fetch(url, {method: 'POST', body: JSON.stringify(message), cache: 'no-store',
                                 headers: {...JSON_TYPE, ...token && {[tokenHeader(url)]: token}}, signal: timeout.signal});
    await response.body.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({write(part) {
      restartTimer();
      text += part;
    }}));
  } catch {
    throw new Failure(timeout.signal.aborted ? 'request timed out' : 'cannot connect');
  } finally {
    clearTimeout(timer);
  }
  if (!response.ok) {
    const {code = 2, message = response.statusText, detail, name} = await new Response(text).json().catch(() => ({}));
    const outcome = response.headers.get('grpc-metadata-pawl-outcome');
    throw new Failure(detail ? `${message}: ${detail}` : message, {code, name, outcome});
  }
  return JSON.parse(text);
}

// A write is never retried in the name of another user than the one who made it.
const WRITES = ['kv/txn', 'pawl/lock/break'];

// Returns the response to one request, as in call('kv/range', {...}). If the token has expired, the
// request is retried once after a new login.
export async function call(path, message = {}, at = member) {
  const used = token, sender = user;
  try {
    return await send(at, path, message);
  } catch (failure) {
    if (!failure.needsUser) {
      throw failure;
    }
    if (token === used) { // one login serves all requests that failed
      renewal ??= logIn().finally(() => { renewal = undefined; });
      await renewal;
    }
    if (WRITES.includes(path) && sender !== undefined && sender !== user) {
      throw failure;
    }
    return send(at, path, message);
  }
}

// A wrong password is wrong on every member.
const isFinal = failure => failure.name === 'AUTH_FAILED';

// Calls request(url) for the current member, and for all others if that fails. The first member that
// succeeds gets all further requests. If none does, this throws the failure of the current member.
export async function withFailover(request) {
  const failed = member;
  try {
    return await request(failed);
  } catch (failure) {
    if (isFinal(failure)) {
      throw failure;
    }
    const [url, response] = await Promise.any(membersExcept(failed).map(async url => [url, await request(url)]))
      .catch(({errors}) => { throw errors.find(isFinal) ?? failure; });
    if (member === failed) { // otherwise another request has chosen a member meanwhile
      member = url;
      refresh();
    }
    return response;
  }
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
  ({token} = await withFailover(url => send(url, 'auth/authenticate', {name, password: secret})));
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
export const pairOf = kv => ({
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
      ({...kv && pairOf(kv), revision: Number(revision), deleted, time: Number(time ?? 0), user: by})),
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

// ---- polling ---------------------------------------------------------------

// With this polling period, a change is shown within a second.
const PERIOD_MS = 700;

const refreshes = new EventTarget();

// Makes every repeat() do its work now, or as soon as the work in progress has ended.
export const refresh = () => refreshes.dispatchEvent(new Event('refresh'));
document.addEventListener('visibilitychange', refresh);

// Repeats work() until the signal aborts it, but not while the page is hidden. Slow work is
// done less often, so that the web UI does not keep a member busy. work() may return the period until its
// next call.
export async function repeat(signal, work, periodMs = PERIOD_MS) {
  while (!signal.aborted) {
    const start = performance.now();
    let wake;
    const woken = new Promise(resolve => { wake = resolve; });
    refreshes.addEventListener('refresh', wake);
    const waitMs = await work() ?? periodMs;
    const took = performance.now() - start;
    await Promise.race([woken, sleep(Math.max(waitMs - took, Math.min(2 * took, 5000)))]);
    refreshes.removeEventListener('refresh', wake);
    while (document.hidden && !signal.aborted) {
      await new Promise(resolve =>
        document.addEventListener('visibilitychange', resolve, {once: true}));
    }
  }
}

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));
