// login.js - the user of this page, and requests in that user's name.

import {member, otherMembers, withFailover} from './failover.js';
import {certificateUser} from './flags.js';
import {cannotLogIn, Failure, isVerified, send} from './transport.js';

/** @type {string | undefined} */
export let user = certificateUser || undefined;
/**
 * The credentials are kept only in memory. The password is needed for the next token.
 * @type {{name: string, password: string, token: string} | undefined}
 */
let login;
let signOuts = 0; // a login that began before a sign-out has no effect
/** @type {Promise<void> | undefined} */
let renewal;
/** When the last renewal ended, by performance.now(). */
export let loginTime = 0;
/** @type {(reason?: string) => Promise<void>} */
let askForUser;

export const hasPassword = () => login !== undefined;

/** @param {typeof askForUser} callback  shows the login form, and resolves after signIn() */
export function onUserNeeded(callback) {
  askForUser = callback;
}

/**
 * @param {string} name
 * @param {string} password
 */
export async function signIn(name, password) {
  const before = signOuts;
  const {token} = await withFailover(url => send(url, 'auth/authenticate', {name, password}));
  if (signOuts === before) {
    [user, login] = [name, {name, password, token}];
  }
}

/** Drops the password and the token. The user of a certificate remains. */
export function signOut() {
  signOuts++;
  [user, login] = [certificateUser || undefined, undefined];
}

async function renew() {
  const before = signOuts;
  try {
    await (login ? signIn(login.name, login.password)
      : askForUser(user && `The cluster no longer accepts the certificate of ${user}.`));
  } catch (failure) {
    if (!(failure instanceof Failure)) {
      throw failure;
    }
    if (failure.name !== 'AUTH_FAILED') {
      throw new Failure(failure.message, {lacksQuorum: failure.lacksQuorum, isFromLogin: true, outcome: 'not-applied'});
    }
    if (signOuts === before) {
      await askForUser(`The password of ${user} has changed, or the user was deleted.`);
    }
  }
  loginTime = performance.now();
}

/**
 * A member ignores the certificate of a request from another origin, as a protection against CSRF.
 * @param {string} at
 */
const knowsUserAt = at => login ? isVerified(at) : at === '' || user === undefined;

/** Returns the advice for a failure if there are members that the page cannot use as this user. */
export function adviseOtherMembers() {
  const hasCertificate = user !== undefined && !login;
  const urls = otherMembers.filter(url => hasCertificate || !isVerified(url));
  return urls.length > 0 && (hasCertificate ? 'This page can use your certificate only at its own address. '
    : 'Without TLS, this page sends your login only to its own address. ') +
    `To use another member, open its page: ${urls.map(url => `${url}/ui/`).join(' or ')}`;
}

// A write is never retried in the name of another user than the one who made it.
const WRITES = ['kv/txn', 'pawl/lock/break'];

/**
 * Returns the response to one request, as in call('kv/range', {...}), or throws a Failure. If the token
 * has expired, the request is retried once after a new login.
 * @param {string} path
 * @param {object} message
 * @param {string} at
 * @returns {Promise<any>}
 */
export async function call(path, message = {}, at = member) {
  const used = login, sender = user;
  const attempt = () => knowsUserAt(at) ? send(at, path, message, login?.token) : Promise.reject(cannotLogIn(at));
  try {
    return await attempt();
  } catch (failure) {
    if (!(failure instanceof Failure && failure.needsUser)) {
      throw failure;
    }
    if (login === used) { // one login serves all requests that failed
      renewal ??= renew().finally(() => { renewal = undefined; });
      await renewal;
    }
    if (WRITES.includes(path) && sender !== undefined && sender !== user) {
      throw failure;
    }
    return attempt();
  }
}
