// transport.js - sends one request to the JSON API, at the origin that served this page.

// A request fails if nothing arrives for this time. A large response may take longer in total.
const TIMEOUT_MS = 4000;
// Shortly before this deadline, a member without a leader rejects a login, and says whom it misses.
const LOGIN_DEADLINE_MS = TIMEOUT_MS - 500;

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
 * @param {Response} response
 * @param {string} text  the body, which may be plain text, or the error page of a proxy
 */
async function failureOf(response, text) {
  const plain = response.headers.get('content-type')?.startsWith('text/plain') && text.trim();
  const {code = 2, message = plain || `HTTP status ${response.status}`, detail = '', name} =
    await new Response(text).json().catch(() => ({}));
  const lacksQuorum = /^no (quorum|leader):/.test(detail);
  return new Failure(lacksQuorum ? `This member has ${detail}` : detail ? `${message}: ${detail}` : message,
                     {code, name, lacksQuorum, outcome: response.headers.get('grpc-metadata-pawl-outcome')});
}

/**
 * Returns the response, or throws a Failure.
 * @param {string} path  the part after /v3/
 * @param {object} message
 * @param {string} [token]
 * @returns {Promise<any>}
 */
export async function send(path, message, token) {
  const url = new URL(`../v3/${path}`, location.href), timeout = new AbortController();
  const headers = {
    'Content-Type': 'application/json',
    'Pawl-Web-UI': '1', // Authorization is left to a proxy; see is_from_web_ui() in jsoncall.c
    ...'password' in message ? {'Grpc-Timeout': `${LOGIN_DEADLINE_MS}m`} : token && {'Grpc-Metadata-Token': token},
  };
  let timer = 0, response, text = '';
  const restartTimer = () => {
    clearTimeout(timer);
    timer = setTimeout(() => timeout.abort(), TIMEOUT_MS);
  };
  try {
    restartTimer();
    response = await fetch(url, {method: 'POST', body: JSON.stringify(message), cache: 'no-store', headers, signal: timeout.signal});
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
    throw await failureOf(response, text);
  }
  return JSON.parse(text);
}
