// transport.js - sends one request to the JSON API of one member. A member is given by its URL, and ''
// is the member that served this page.

// A request fails if nothing arrives for this time. A large response may take longer in total.
const TIMEOUT_MS = 4000;
// Shortly before this deadline, a member without a leader rejects a login, and says whom it misses.
const LOGIN_DEADLINE_MS = TIMEOUT_MS - 500;
// Another origin cannot be given a deadline. By default, it rejects the login after 7 s.
const OTHER_LOGIN_TIMEOUT_MS = 8000;

const LOGIN_ERRORS = ['INVALID_AUTH_TOKEN', 'USER_EMPTY', 'AUTH_OLD_REVISION', 'CALLER_NOT_FOUND'];

export class Failure extends Error {
  /**
   * docs/reference/errors.md describes code, name and outcome. There are none without a response.
   * @param {string} message
   * @param {{code?: number, name?: string, outcome?: string | null, lacksQuorum?: boolean, isFromLogin?: boolean}} fields
   */
  constructor(message, {code, name = '', outcome, lacksQuorum = false, isFromLogin = false} = {}) {
    super(message);
    this.code = code;
    this.name = name;
    this.outcome = outcome;
    this.needsUser = LOGIN_ERRORS.includes(name);
    /** The member has responded that it has no quorum, or no leader. */
    this.lacksQuorum = lacksQuorum;
    /** The member has asked for a new token, and the login has failed. */
    this.isFromLogin = isFromLogin;
  }
}

/**
 * An advertised URL such as localhost may lead the browser to another program. So a password or a token
 * goes only to the origin of this page, or to a server whose certificate the browser verifies.
 * @param {string} at
 */
export const isVerified = at => at === '' || /^https:/i.test(at);

/** @param {string} at */
export const cannotLogIn = at => new Failure(`cannot log in to ${at} from this page`, {outcome: 'not-applied'});

/**
 * A proxy in front of this page may need Authorization for its own password. Another origin accepts
 * neither of the headers of gRPC.
 * @param {URL} url
 * @param {boolean} isLogin
 * @param {string} [token]
 */
function headersOf(url, isLogin, token) {
  const headers = new Headers({'Content-Type': 'application/json'}), isOwn = url.origin === location.origin;
  if (token) {
    headers.set(isOwn ? 'Grpc-Metadata-Token' : 'Authorization', token);
  }
  if (isLogin && isOwn) {
    headers.set('Grpc-Timeout', `${LOGIN_DEADLINE_MS}m`);
  }
  return headers;
}

/**
 * @param {string} at
 * @param {Response} response
 * @param {string} text  the body, which may be plain text, or the error page of a proxy
 */
async function failureOf(at, response, text) {
  const plain = response.headers.get('content-type')?.startsWith('text/plain') && text.trim();
  const {code = 2, message = plain || `HTTP status ${response.status}`, detail = '', name} =
    await new Response(text).json().catch(() => ({}));
  const lacksQuorum = /^no (quorum|leader):/.test(detail);
  return new Failure(lacksQuorum ? `${at || 'This member'} has ${detail}` : detail ? `${message}: ${detail}` : message,
                     {code, name, lacksQuorum, outcome: response.headers.get('grpc-metadata-pawl-outcome')});
}

/**
 * Returns the response, or throws a Failure.
 * @param {string} at
 * @param {string} path  the part after /v3/
 * @param {object} message
 * @param {string} [token]
 * @returns {Promise<any>}
 */
export async function send(at, path, message, token) {
  const isLogin = 'password' in message;
  if ((token || isLogin) && !isVerified(at)) {
    throw cannotLogIn(at);
  }
  const url = new URL(`${at || '..'}/v3/${path}`, location.href), timeout = new AbortController();
  const timeoutMs = isLogin && url.origin !== location.origin ? OTHER_LOGIN_TIMEOUT_MS : TIMEOUT_MS;
  let timer = 0, response, text = '';
  const restartTimer = () => {
    clearTimeout(timer);
    timer = setTimeout(() => timeout.abort(), timeoutMs);
  };
  try {
    restartTimer();
    response = await fetch(url, {method: 'POST', body: JSON.stringify(message), cache: 'no-store',
                                 headers: headersOf(url, isLogin, token), signal: timeout.signal});
    await response.body?.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({write(part) {
      restartTimer();
      text += part;
    }}));
  } catch {
    throw new Failure(timeout.signal.aborted ? 'request timed out' : 'cannot connect');
  } finally {
    clearTimeout(timer);
  }
  if (!response.ok) {
    throw await failureOf(at, response, text);
  }
  return JSON.parse(text);
}
