// suite.js - what the tests of the web UI share: a browser, and assertions.
//
// CLUSTER is a directory of scripts/cluster.bash.
'use strict';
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

const texts = locator => locator.allInnerTexts();
const goTo = (page, hash) => page.evaluate(to => { location.hash = to; }, hash);

async function signIn(page, name, password) {
  await page.fill('[name=name]', name);
  await page.fill('[name=password]', password);
  await page.keyboard.press('Enter');
}

const allowedHosts = new Set(addresses);
const allowHost = host => allowedHosts.add(host);

// run(openPage, openWindow) runs the tests. openPage(options) has those of a browser's context.
// openWindow() returns a function that opens tabs, which share their connections.
// At the end, no page may have failed, or may have asked anybody but members.
async function runTests(run) {
  const browser = await chromium.launch({executablePath: '/usr/bin/chromium', args: [
    '--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run',
    '--disable-background-networking', '--disable-component-update', '--disable-sync']});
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
      if (!allowedHosts.has(host)) {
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
  await test('all requests went to members', () => equal([...otherHosts], []));
  await browser.close();
  process.exit(failed > 0 ? 1 : 0);
}

module.exports = {
  addresses, allowHost, call, check, directory, encode, equal, goTo, killMember, logIn, put, runTests, signIn, sleep,
  test, texts, untilTrue};
