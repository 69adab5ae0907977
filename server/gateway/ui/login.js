// login.js - the user of this page, and requests in that user's name.

import {certificateUser} from './flags.js';
import {Failure, send} from './transport.js';

/** @type {string | undefined} */
export let user = certificateUser || undefined;
/**
 * The credentials are kept only in memory. The password is needed for the next token.
 * @type {{name: string, password: string, token: string} | undefined}
 */
let login;
let userChanges = 0;
/** @type {Promise<void> | undefined} */
let renewal;
/** When the last renewal ended, by performance.now(). */
export let loginTime = 0;
/** @type {() => void} */
let reportRejection;

export const hasPassword = () => login !== undefined;

/** @param {() => void} callback  learns that the cluster does not accept the user, and must call signOut() */
export function onRejection(callback) {
  reportRejection = callback;
}

/**
 * Sends a request with the current token. If the user changes meanwhile, the promise never settles. So
 * no response reaches the next user, and no work continues in that user's name.
 * @param {string} path
 * @param {object} message
 * @returns {Promise<any>}
 */
function sendAsUser(path, message) {
  const before = userChanges;
  return send(path, message, login?.token).finally(() => userChanges === before || new Promise(() => {}));
}

/** @param {typeof login} next */
function changeUser(next) {
  userChanges++;
  [user, login, renewal] = [next?.name ?? (certificateUser || undefined), next, undefined];
}

/**
 * @param {string} name
 * @param {string} password
 */
export async function signIn(name, password) {
  const {token} = await sendAsUser('auth/authenticate', {name, password});
  changeUser({name, password, token});
}

/** Drops the password, the token and all requests in progress. The user of a certificate remains. */
export const signOut = () => changeUser(undefined);

/** Returns true if the cluster is known to serve this page without a password. */
export const needsNoPassword = () => sendAsUser('pawl/maintenance/clusterstats', {}).then(() => true, () => false);

/** @returns {Promise<never>} */
function giveUp() {
  reportRejection();
  return new Promise(() => {});
}

/** @param {NonNullable<typeof login>} expired */
async function renew({name, password}) {
  const {token} = await sendAsUser('auth/authenticate', {name, password}).catch(failure => {
    if (failure.name === 'AUTH_FAILED') {
      return giveUp();
    }
    throw new Failure(failure.message, {lacksQuorum: failure.lacksQuorum, isFromLogin: true, outcome: 'not-applied'});
  });
  login = {name, password, token};
  loginTime = performance.now();
}

/**
 * Returns the response to one request, as in call('kv/range', {...}), or throws a Failure. A request whose
 * credentials are rejected is retried once, because a token expires, and a change of the users may overtake it.
 * @param {string} path
 * @param {object} message
 * @returns {Promise<any>}
 */
export async function call(path, message = {}) {
  const used = login;
  try {
    return await sendAsUser(path, message);
  } catch (failure) {
    if (!(failure instanceof Failure && failure.needsUser)) {
      throw failure;
    }
  }
  if (login && login === used) { // one login serves all requests that failed
    renewal ??= renew(login).finally(() => { renewal = undefined; });
    await renewal;
  }
  return sendAsUser(path, message).catch(failure => failure.needsUser && !login ? giveUp() : Promise.reject(failure));
}
