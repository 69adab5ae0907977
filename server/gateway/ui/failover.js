// failover.js - chooses the member that gets the requests.

import {clientUrls} from './flags.js';
import {refresh} from './poll.js';

/** The URL of the member that gets the requests. '' is the member that served this page. */
export let member = '';
/** @type {string[]} */
export let otherMembers = [];

/** @param {string[]} urls */
export function setClientUrls(urls) {
  otherMembers = urls.filter(url => /^http/i.test(url) && url !== location.origin);
}
setClientUrls(clientUrls); // the member list may need a login, and a login needs a quorum

/** The page is loaded from the member that gets the requests, because the first one may be down. */
export function loadPageAgain() {
  if (member === '') {
    location.reload();
  } else {
    location.assign(`${member}/ui/${location.hash}`);
  }
}

/**
 * A wrong password is wrong on every member.
 * @param {unknown} failure
 */
const isFinal = failure => failure instanceof Error && failure.name === 'AUTH_FAILED';

/**
 * Calls request(url) for the current member, and for all others if that fails. The first member that
 * succeeds gets all further requests. If none does, this throws the most telling failure.
 * @template T
 * @param {(url: string) => Promise<T>} request
 * @returns {Promise<T>}
 */
export async function withFailover(request) {
  const failed = member;
  try {
    return await request(failed);
  } catch (failure) {
    if (isFinal(failure)) {
      throw failure;
    }
    const others = ['', ...otherMembers].filter(url => url !== failed);
    const {url, response} = await Promise.any(others.map(async url => ({url, response: await request(url)})))
      .catch(({errors}) => {
        throw errors.find(isFinal) ?? [failure, ...errors].find(error => error.lacksQuorum) ?? failure;
      });
    if (member === failed) { // otherwise another request has chosen a member meanwhile
      member = url;
      refresh();
    }
    return response;
  }
}
