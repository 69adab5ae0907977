// suite.js - what the tests of the web UI share: a browser, and assertions.
//
// CLUSTER is a directory of scripts/cluster.bash.
'use strict';
const {execFileSync, spawn} = require('child_process');
const {once} = require('events');
const fs = require('fs');
const path = require('path');
const {chromium} = require(path.resolve(process.env.NODE_PATH, 'playwright-core'));

const WAIT_TIMEOUT_MS = 1000 * (process.env.WAIT_TIMEOUT_S ?? 120); // ends a test that hangs
const directory = process.env.CLUSTER;
const addresses = fs.readFileSync(`${directory}/endpoints`, 'utf8').trim().split(',');
let failed = 0;

const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));

async function untilTrue(what, condition) {
  for (const end = Date.now() + WAIT_TIMEOUT_MS; Date.now() < end; await sleep(10)) {
    if (await condition()) {
      return;
    }
  }
  throw new Error(`not within ${WAIT_TIMEOUT_MS / 1000} s: ${what}`);
}

function check(got, holds = got, wanted = true) {
  if (!holds) {
    throw new Error(`wanted ${wanted}, got ${JSON.stringify(got)}`);
  }
}
const equal = (got, wanted) =>
  check(got, JSON.stringify(got) === JSON.stringify(wanted), JSON.stringify(wanted));

async function test(name, run) {
  try {
    await run();
    console.log(`ok ${name}`);
  } catch (error) {
    failed++;
    console.log(`not ok ${name}: ${error.message}`);
  }
}

// These functions send requests to a cluster without TLS.
const encode = text => Buffer.from(text).toString('base64');
const headers = {};

async function call(method, request, address = addresses[0]) {
  const response = await fetch(`http://${address}/v3/${method}`,
    {method: 'POST', body: JSON.stringify(request), headers});
  const message = await response.json();
  if (!response.ok) {
    throw new Error(`${method}: ${message.message}`);
  }
  return message;
}

async function logIn(name, password) {
  headers.Authorization = (await call('auth/authenticate', {name, password})).token;
}

const put = (key, value, lease) => call('kv/put', {key: encode(key), value: encode(value), lease});

const killMember = (name, signal = 'SIGKILL') =>
  process.kill(Number(fs.readFileSync(`${directory}/${name}.pid`, 'utf8')), signal);

async function whilePaused(member, run) {
  killMember(member, 'SIGSTOP');
  await run().finally(() => killMember(member, 'SIGCONT'));
}

const ALL = ['n1', 'n2', 'n3'];

// Returns the output of pawlctl. It tries n1 last, because the tests most often stop that member.
const ctl = (words, input) => execFileSync(process.env.PAWLCTL,
  ['--endpoints', addresses.toReversed().join(), '--command-timeout', '100s', ...words.split(' ')],
  {encoding: 'utf8', input, stdio: 'pipe', maxBuffer: Infinity});

// Calls a function of scripts/cluster.bash, and returns its output.
const inCluster = (...words) => execFileSync('bash', ['-c', '. scripts/cluster.bash; "$@"', '-', ...words], {encoding: 'utf8'});

const forMembers = (name, members) => members.forEach(member => inCluster(name, directory, member));

const commandOf = member => fs.readFileSync(`${directory}/${member}.command`, 'utf8');

// Starts a member once with a further flag.
function startWith(member, flag) {
  const file = `${directory}/${member}.command`, command = commandOf(member);
  fs.appendFileSync(file, `${flag}\n`);
  forMembers('member_restart', [member]);
  fs.writeFileSync(file, command);
}

function restore(backup) {
  forMembers('member_stop', ALL);
  for (const member of ALL) {
    const [pawld, ...flags] = commandOf(member).trim().split('\n');
    fs.rmSync(`${directory}/${member}.data`, {recursive: true});
    execFileSync(pawld, [...flags, `--restore-from=${backup}`], {stdio: 'pipe'});
  }
  forMembers('member_restart', ALL);
}

const untilAllServe = () => untilTrue('all members serve reads', () =>
  Promise.all(addresses.map(address => call('auth/status', {}, address))).catch(() => false));

const urlOf = (view, address = addresses[0]) => `http://${address}/ui/#/${view}`;
const shows = (page, value) => page.waitForSelector(`.detail .card > .value:text-is("${value}")`);
const countIs = (page, selector, n) =>
  untilTrue(`${n} of ${selector}`, async () => await page.locator(selector).count() === n);

// Calls run() while the requests of the page to one method of the API wait, if holds(request) is true.
async function withHeld(page, method, holds, run) {
  let release;
  const released = new Promise(resolve => { release = resolve; });
  await page.route(`**/v3/${method}`, async route => {
    await (holds(route.request().postDataJSON()) && released);
    await route.continue().catch(() => {}); // the request may have timed out
  });
  await run().finally(release);
  await page.unrouteAll({behavior: 'wait'});
}

async function beginEdit(page, key, draft) {
  await goTo(page, `#/keys/${key}`);
  await page.click(`.detail h2:text-is("${key}") ~ .actions button:text-is("Edit")`);
  await page.fill('dialog textarea', draft);
}

const texts = locator => locator.allInnerTexts();
const goTo = (page, hash) => page.evaluate(to => { location.hash = to; }, hash);

async function signIn(page, name, password) {
  await page.fill('[name=name]', name);
  await page.fill('[name=password]', password);
  await page.keyboard.press('Enter');
}

const BROWSER = {executablePath: '/usr/bin/chromium', args: [
  '--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run',
  '--disable-background-networking', '--disable-component-update', '--disable-sync']};

// The driver keeps its pages visible, and turns the back/forward cache off. So this starts a browser without
// it, in which a tab is hidden while another one is in front.
// run(openTab) gets a function that opens a URL in front, and returns {show, evaluate}.
async function withRealTabs(run) {
  const child = spawn(BROWSER.executablePath,
    [...BROWSER.args, '--headless', '--remote-debugging-pipe', `--user-data-dir=${directory}/profile`],
    {stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe']});
  const exit = once(child, 'exit'), replies = new Map();
  let unread = '', lastId = 0;
  child.stdio[4].setEncoding('utf8').on('data', text => {
    const messages = (unread + text).split('\0');
    unread = messages.pop();
    messages.map(message => JSON.parse(message)).forEach(reply => replies.set(reply.id, reply));
  });
  const send = async (method, params, sessionId) => {
    const id = ++lastId;
    child.stdio[3].write(`${JSON.stringify({id, method, params, sessionId})}\0`);
    await untilTrue(method, () => replies.has(id));
    return replies.get(id).result;
  };
  const openTab = async url => {
    const {targetId} = await send('Target.createTarget', {url});
    const {sessionId} = await send('Target.attachToTarget', {targetId, flatten: true});
    const show = () => send('Target.activateTarget', {targetId});
    await show();
    return {show, evaluate: async fn => (await send('Runtime.evaluate', {expression: `(${fn})()`}, sessionId))?.result.value};
  };
  await run(openTab).finally(() => child.kill() && exit);
}

// run(openPage, openWindow) runs the tests. openPage(options) has those of a browser's context.
// openWindow() returns a function that opens tabs, which share their connections.
// At the end, no page may have failed, or may have sent a request to another origin than its own.
async function runTests(run) {
  const browser = await chromium.launch(BROWSER);
  const errors = [], otherHosts = new Set();

  const observe = page => {
    page.setDefaultTimeout(WAIT_TIMEOUT_MS);
    page.on('pageerror', error => errors.push(error.message));
    page.on('console', message => {
      if (/Content.Security.Policy/i.test(message.text())) {
        errors.push(message.text());
      }
    });
    page.on('request', request => {
      const {host} = new URL(request.url());
      if (!request.isNavigationRequest() && host !== new URL(page.url()).host && page.url() !== 'about:blank') {
        otherHosts.add(host);
      }
    });
    return page;
  };
  await run(options => browser.newPage(options).then(observe), async () => {
    const context = await browser.newContext();
    return () => context.newPage().then(observe);
  });
  await test('no script failed', () => equal(errors, []));
  await test('each page sent requests only to its own origin', () => equal([...otherHosts], []));
  await browser.close();
  process.exit(failed > 0 ? 1 : 0);
}

module.exports = {
  addresses, ALL, beginEdit, call, check, countIs, ctl, directory, encode, equal, forMembers, goTo, inCluster, killMember,
  logIn, put, restore, runTests, shows, signIn, sleep, startWith, test, texts, untilAllServe, untilTrue, urlOf, whilePaused,
  withHeld, withRealTabs};
